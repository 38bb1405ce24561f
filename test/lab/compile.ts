import { randomUUID } from 'node:crypto';
import { copyFileSync, existsSync, renameSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { LabHost } from './host.ts';
import { run } from './run.ts';

/** Folder in which the files of a run share their programs. scripts/test creates it. */
const SHARED = process.env['WEIR_TEST_PROGRAMS'];

/** Compiles test/lab/NAME.c to a static program in the host's folder. Returns its path. */
export async function compile(host: LabHost, name: string, compiler = 'gcc'): Promise<string> {
  const binary = join(host.machine.folder, name);
  const source = fileURLToPath(new URL(`../../../test/lab/${name}.c`, import.meta.url));
  const built = SHARED === undefined ? binary : join(SHARED, `${name}-${basename(compiler)}`);
  if (!existsSync(built)) {
    const own = `${built}.${randomUUID()}`; // other tests compile at the same time
    await run([compiler, '-static', '-O2', '-o', own, source]);
    renameSync(own, built);
  }
  if (built === binary) return binary;
  rmSync(binary, { force: true }); // a process that still runs it would make the copy fail
  copyFileSync(built, binary);
  return binary;
}
