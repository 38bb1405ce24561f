/** Real pipes. Those of Node.js for child processes are sockets, which a program cannot open as /dev/stdin. */
import { closeSync, writeSync } from 'node:fs';
import { lastErrno, libc } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';

const CLOSE_ON_EXEC = 0o2000000;

/** Returns the reading end of a pipe that has this text, of at most 4096 bytes, and then ends. The caller closes it. */
export function pipeWith(text: string): number {
  const ends = Buffer.alloc(8);
  if (libc().pipe2(ends, CLOSE_ON_EXEC) !== 0) throw new KernelError('create a pipe', lastErrno());
  const [reading, writing] = [ends.readInt32LE(0), ends.readInt32LE(4)];
  writeSync(writing, text);
  closeSync(writing);
  return reading;
}
