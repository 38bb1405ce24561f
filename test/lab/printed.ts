/** Waits for what a command of weir prints, as a user would who repeats it. */
import assert from 'node:assert/strict';
import { eventually } from '../../base/core/wait.test-support.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';

/** Waits until the output or the error of a command matches, and returns both. */
export async function prints(host: LabHost, command: string, wanted: RegExp): Promise<string> {
  let text = '';
  const matches = async (): Promise<boolean> => {
    const { stdout, stderr } = await host.attemptWeir(...command.split(' '));
    return wanted.test((text = stdout + stderr));
  };
  await until(`weir ${command} prints ${wanted}`, matches, 240_000).catch(() => assert.match(text, wanted));
  return text;
}

/** Waits until `weir status` has no warning. */
export function expectOk(host: LabHost): Promise<void> {
  return eventually(async () => {
    const { code, stdout } = await host.attemptWeir('status');
    assert.ok(code === 0 && !/warning/i.test(stdout), stdout);
  });
}
