import assert from 'node:assert/strict';
import type { ServerResponse } from 'node:http';
import { test } from 'node:test';
import { refuse, withCommands } from '../../../base/command/fake-agent.test-support.ts';
import { addCluster } from './cluster.ts';

const { fakeAgent } = withCommands(addCluster);
const JOINED = { 'POST /v1/cluster/members': { name: 'shop', address: '192.0.2.2', isUnchanged: true } };
const WITHOUT_NETWORKS = { state: 'ok', hasNetworks: false };

/** Joins with an agent whose cluster has these states in turn. Undefined is an error. Returns how many were not read. */
async function joinWith(...states: (object | undefined)[]): Promise<{ unread: number; err: string }> {
  await using agent = await fakeAgent({
    ...JOINED,
    'GET /v1/cluster': (response: ServerResponse) => {
      const state = states.shift();
      refuse(state ? 200 : 503, state ?? { code: 'STARTING', message: 'the agent starts' })(response);
    },
  });
  const { code, out, err } = await agent.weir('cluster join TOKEN');
  assert.deepEqual([code, out], [0, 'This host belongs to cluster shop already, with address 192.0.2.2\n']);
  return { unread: states.length, err };
}

test("weir cluster join ends only when Docker has the cluster's networks", async () => {
  const complete = { state: 'ok', hasNetworks: true };
  assert.deepEqual(await joinWith(undefined, WITHOUT_NETWORKS, complete, complete), { unread: 1, err: '' });
});

test('weir cluster join does not wait for networks if the cluster has failed, or the agent does not report them', async () => {
  for (const state of [{ ...WITHOUT_NETWORKS, state: 'failure' }, { state: 'ok' }])
    assert.deepEqual(await joinWith(state, { state: 'ok' }), { unread: 1, err: '' });
});

test('weir cluster join warns if the networks are still missing after a minute', async (context) => {
  let now = 0;
  context.mock.method(performance, 'now', () => now);
  const late = { toJSON: () => ((now += 60_000), WITHOUT_NETWORKS) };
  assert.match((await joinWith(late)).err, /^Warning: this host does not have the cluster's networks yet/);
});
