import assert from 'node:assert/strict';
import { once } from 'node:events';
import { DropReason } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { until } from './datapath-rig.ts';
import type { Sandbox } from './sandbox.ts';

type Reason = keyof typeof DropReason;

/** Returns the number of dropped packets. weir_metrics has four directions for each reason. */
export function drops({ object }: Datapath, reason: Reason): number {
  const counts = [0, 1, 2, 3].map((direction) => object.maps.metrics.get(DropReason[reason] * 4 + direction));
  return counts.reduce((sum, count) => sum + Number(count?.packets ?? 0), 0);
}

/** Runs a command that ends at its first answer. Asserts that the datapath drops its packet instead. */
export async function assertDropped(
  datapath: Datapath,
  reason: Reason,
  from: Sandbox,
  command: string,
): Promise<void> {
  const before = drops(datapath, reason);
  const client = from.start(['bash', '-c', `exec ${command}`]);
  const ended = once(client, 'exit');
  await until(`${reason} for ${command}`, () => drops(datapath, reason) > before || client.exitCode !== null);
  client.kill('SIGKILL');
  assert.deepEqual(await ended, [null, 'SIGKILL'], `${command} has no answer`);
}
