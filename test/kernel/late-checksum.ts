import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

const SOURCE = fileURLToPath(new URL('../../../test/lab/late-checksum.c', import.meta.url));
let program: string | undefined;

/** Returns the path of the program that sends a datagram whose checksum is written over its port. Compiles it once. */
export function lateChecksum(): string {
  if (program !== undefined) return program;
  const folder = temporaryFolder();
  program = join(folder, 'late-checksum');
  execFileSync('gcc', ['-O2', '-o', program, SOURCE]);
  return program;
}

/** Returns the number of datagrams with a wrong checksum, from the text of /proc/net/snmp. */
export function checksumErrors(snmp: string): number {
  const [names = [], values = []] = (snmp.match(/^Udp: .*/gm) ?? []).map((line) => line.split(' '));
  return Number(values[names.indexOf('InCsumErrors')]);
}
