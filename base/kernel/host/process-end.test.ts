import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { eventually } from '../../core/wait.test-support.ts';
import { watchProcessEnd } from './process-end.ts';

test('the end of a process is reported once, and not to a watch that is disposed', async () => {
  const child = spawn('sleep', ['1d']);
  const calls: string[] = [];
  watchProcessEnd(child.pid!, () => calls.push('disposed'))[Symbol.dispose]();
  using _ = watchProcessEnd(child.pid!, () => calls.push('ended'));
  child.kill();
  await eventually(() => assert.deepEqual(calls, ['ended']));
});
