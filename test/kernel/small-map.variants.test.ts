/** The agent starts with maps that are smaller than the state they must hold, and keeps that state in force. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { variants } from '../support/long.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { call, Place } from './place.ts';

await enterEmptyNamespace();

const NETWORK = {
  NetworkID: '5'.repeat(64),
  Options: {},
  IPv4Data: [{ AddressSpace: 'local', Pool: '10.99.0.0/24', Gateway: '' }],
};
const ENDPOINT = {
  NetworkID: NETWORK.NetworkID,
  EndpointID: 'e1',
  Interface: { Address: '10.99.0.5/24' },
};

/** Docker does not respond in these tests, so the endpoint has the identity "init". */
const SUBJECT = { matchExpressions: [{ key: 'reserved:init', operator: 'Exists' }] };

/** Each port and each address range needs an entry. */
const POLICIES = {
  policy: {
    toPorts: [
      {
        ports: Array.from({ length: 400 }, (_, index) => ({ port: String(2 * index + 1), protocol: 'TCP' })),
      },
    ],
  },
  ipcache: {
    fromCIDR: Array.from({ length: 400 }, (_, index) => `198.18.${index >> 7}.${(2 * index) & 255}/32`),
  },
};

for (const [map, item] of variants(Object.entries(POLICIES))) {
  test(`a configured ${map} map that is too small for the stored policy is enlarged, with a warning`, async () => {
    await using place = new Place();
    const { agent, ended } = await place.start();
    await call(place.plugin, '/NetworkDriver.CreateNetwork', NETWORK);
    await call(place.plugin, '/NetworkDriver.CreateEndpoint', ENDPOINT);
    await call(place.plugin, '/NetworkDriver.Join', { ...ENDPOINT, SandboxKey: '/ns/1' });
    const rule = { endpointSelector: SUBJECT, ingress: [item] };
    assert.deepEqual(Object.keys(await call<object>(place.api, '/v1/policy', [rule], 'PUT')), [
      ...['revision', 'count', 'rules'],
    ]);
    const before = await entriesOf(place);
    assert.ok(before.length >= 400);
    agent.kill();
    await ended;
    const next = await place.start({ 'bpf-map-size': `${map}=256` });
    if (!next.isReady) assert.fail((await next.ended).stderr);
    assert.deepEqual(await entriesOf(place), before);
    const { components } = await call<api.Status>(place.api, '/v1/status');
    assert.equal(components['maps']?.state, 'warning');
    assert.match(components['maps'].message, new RegExp(`--bpf-map-size ${map}=\\d+`));
    assert.match(components['datapath']?.message ?? '', /^programs attached to 1 endpoints/);
    next.agent.kill();
    assert.match((await next.ended).stderr, new RegExp(`map ${map} is too small`));
  });
}

/** Returns the peers and ports of the policy entries in force. */
async function entriesOf(place: Place): Promise<string[]> {
  const entries = await call<api.BpfPolicyEntry[]>(place.api, '/v1/bpf/policy');
  return entries.map(({ peerName, port, verdict }) => `${verdict} ${peerName} ${port}`).toSorted();
}
