import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskOptions } from '../../../base/core/index.ts';
import { podNetworkSubsystem } from './network.ts';

/** Runs the check three times while Docker always lacks the network, and returns the networks that were offered. */
async function offers(isRefused: boolean): Promise<string[]> {
  const offered: string[] = [];
  const network = { id: 'net-0', isSpanned: true };
  let task: TaskOptions | undefined;
  const offerToDocker = async (id: string): Promise<string | undefined> => {
    network.id = `net-${offered.push(id)}`;
    return isRefused ? network.id : undefined;
  };
  const subsystem = await podNetworkSubsystem.open({
    kubernetes: { nodeName: 'node' },
    networks: { lasting: [] },
    ownNetworks: { named: () => network },
    networkSpecs: { isMissingInDocker: () => true },
    networkCommands: { offerToDocker },
    supervisor: { start: (options: TaskOptions) => (task = options) },
  } as never);
  await subsystem.serve?.();
  for (let run = 0; run < 3; run++) await task!.run(new AbortController().signal, () => undefined);
  return offered;
}

test('a network that Docker has refused is not offered again', async () => {
  assert.deepEqual(await offers(true), ['net-0']);
});

test('a network that is pruned right after Docker has accepted it is offered again', async () => {
  assert.deepEqual(await offers(false), ['net-0', 'net-1', 'net-2']);
});
