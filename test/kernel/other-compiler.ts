/** Builds the BPF programs with another clang. The verifier judges instructions, which differ with each version. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { BpfObject } from '../../base/kernel/index.ts';

const COMPILE = fileURLToPath(new URL('../../../scripts/build.d/compile-bpf', import.meta.url));

/** Fails unless the kernel loads each program of each object. The path of the compiler ends with its major version. */
export function assertBuildLoads(clang: string): void {
  const folder = temporaryFolder();
  execFileSync(COMPILE, ['--into', folder], { env: { ...process.env, WEIR_CLANG: clang } });
  const names = readdirSync(folder);
  assert.ok(names.includes('datapath.bpf.o'));
  for (const name of names) {
    const code = readFileSync(join(folder, name));
    assert.ok(code.includes(`clang version ${clang.split('-').at(-1)}.`), `${name} is from ${clang}`);
    BpfObject.load(code, { name: 'weir' }).close();
  }
}
