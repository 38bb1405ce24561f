import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api, Call } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { downHost, questionsTo } from '../../cluster/questions.test-support.ts';
import { bridgeRoutes, type RouteSources } from './routes.ts';

/** Returns the host `a`. Its cluster has the hosts `b`, which runs the same handlers, and `dead`. */
function host(change: Partial<RouteSources> = {}, obstacle?: string) {
  const audited: object[] = [];
  const bridges = {
    isOn: false,
    view: () => ({ on: bridges.isOn, containers: 0, cutOff: [] }),
    turn: async (on: boolean) => void (bridges.isOn = on),
    requirePossible: () => assert.ok(obstacle === undefined, obstacle),
  };
  const routes = bridgeRoutes({
    node: 'a',
    bridges,
    questions: questionsTo({ dead: downHost, b: 'same' }),
    hasDocker: () => true,
    containers: async () => [],
    domainLists: () => [],
    auditRemote: (each) => audited.push({ ...each, isRemote: true }),
    ...change,
  });
  const set = async (body: api.BridgesChoice) =>
    routes.setBridges!(
      sketchOf<Call<'setBridges'>>({ body: () => body, audit: (each) => void audited.push(each) }),
    );
  const preview = async (allHosts = false): Promise<string[]> => {
    const found = await routes.previewBridges!(sketchOf<Call<'previewBridges'>>({ query: { allHosts } }));
    return found.map(({ state, obstacle: why = '' }) => `${state} ${why}`.trim());
  };
  return { bridges, audited, set, preview };
}

test('turning the bridges on is audited only if it changes something', async () => {
  const { audited, set } = host();
  for (const where of [{}, { node: 'a' }]) assert.equal((await set({ on: true, ...where })).on, true);
  assert.deepEqual(audited, [{ event: 'bridges.turn', on: true }]);
});

test('a change on another host is audited on both, and one on an unknown or dead host on none', async () => {
  const { audited, set } = host();
  await assert.rejects(set({ on: true, node: 'c' }), /the cluster has no host "c"/);
  await assert.rejects(set({ on: true, node: 'dead' }), { code: 'CLUSTER_UNREACHABLE' });
  await set({ on: true, node: 'b' });
  const turn = { event: 'bridges.turn', on: true };
  assert.deepEqual(audited, [
    { ...turn, isRemote: true },
    { ...turn, host: 'b' },
  ]);
});

test('the preview has the state of each host, and what keeps its rules from being turned on', async () => {
  assert.deepEqual(await host().preview(true), ['off', 'off', 'unknown no answer']);
  assert.deepEqual(await host({}, 'no BTF').preview(), ['off no BTF']);
  const { bridges, preview } = host({ hasDocker: () => false });
  assert.deepEqual(await preview(), ['no-docker']);
  bridges.isOn = true;
  assert.deepEqual(await preview(), ['on']);
});
