import assert from 'node:assert/strict';
import { test } from 'node:test';
import { drop } from '../../../base/command/sample.test-support.ts';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { withOwnNames } from './own-names.ts';

const NAMES = ['resolved.test', 'learned.test', 'other.test'];
const FLOW: api.Flow = {
  ...drop,
  direction: 'egress',
  destination: { ...drop.destination, dnsNames: NAMES },
};

function reviewed(flow: api.Flow, isToForeignServer = false): api.Flow {
  const endpoints = [3, 4].map((endpointId) => ({ endpointId, owner: { containerId: `c${endpointId}` } }));
  const sources = sketchOf<Parameters<typeof withOwnNames>[0]>({
    datapath: { endpoints: { list: () => endpoints } },
    connections: {
      resolved: { namesOf: (container) => [container === 'c4' ? 'resolved.test' : 'other.test'] },
    },
    learnedNames: { has: ({ name }) => name === 'learned.test' },
    lookupFlows: { isToForeignServer: () => isToForeignServer },
  });
  return withOwnNames(sources, flow);
}

test('the review offers only the names that the client itself has resolved, if the client is known', () => {
  assert.deepEqual(reviewed(FLOW).destination.dnsNames, ['resolved.test', 'learned.test']);
  for (const flow of [drop, { ...FLOW, source: { ...drop.source, endpointId: 9 } }])
    assert.equal(reviewed(flow), flow);
});

test('the review offers no name for a query that a container sends to a foreign DNS server', () => {
  const query = { ...FLOW, dnsName: 'asked.test' };
  const { dnsName, destination } = reviewed(query, true);
  assert.deepEqual([dnsName, destination.dnsNames], [undefined, []]);
  assert.equal(reviewed(query).dnsName, 'asked.test');
  assert.equal(reviewed({ ...query, direction: 'ingress' }, true).dnsName, 'asked.test');
  assert.equal(reviewed(FLOW, true).destination.dnsNames?.length, 2);
});
