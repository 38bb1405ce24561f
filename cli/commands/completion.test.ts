import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { withProgram } from '../../base/command/fake-agent.test-support.ts';
import { run } from '../program.ts';

const { runWeir } = withProgram(run);

const { out: script } = await runWeir(['completion', 'bash']);

/** Returns bash's completions of the last word. */
function completions(line: string): string[] {
  const words = line.split(' ').map((word) => `'${word}'`);
  const command = `COMP_WORDS=(${words.join(' ')}); COMP_CWORD=${words.length - 1}; _weir; printf '%s\\n' "\${COMPREPLY[@]}"`;
  return execFileSync('bash', ['--norc', '-c', `${script}\n${command}`], { encoding: 'utf8' })
    .split('\n')
    .filter(Boolean);
}

for (const { line, has, lacks } of [
  { line: 'weir ', has: ['status', 'endpoint', 'policy', 'agent', 'cleanup', '--host'], lacks: ['import'] },
  { line: 'weir st', has: ['status'], lacks: ['endpoint'] },
  { line: 'weir policy ', has: ['import', 'trace', 'wait'], lacks: ['status'] },
  { line: 'weir policy import --', has: ['--replace-all', '--output', '--host', '--help'], lacks: ['--all'] },
  { line: 'weir -H /run/weir/weir.sock endpoint ', has: ['list', 'get'], lacks: ['policy'] },
  { line: 'weir bpf policy ', has: ['list', 'get'], lacks: ['ct'] },
  { line: 'weir monitor --type drop --f', has: ['--from'], lacks: ['--to'] },
]) {
  test(`bash completes "${line}"`, () => {
    const found = completions(line);
    for (const word of has) assert.ok(found.includes(word), `${word} is missing in ${found.join(' ')}`);
    for (const word of lacks) assert.ok(!found.includes(word), `${word} is offered`);
  });
}
