import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { DOCKER_DNS } from '../../../network/datapath/index.ts';
import { compile } from '../../../policy/index.ts';
import type { SeenQuery } from '../seen/seen-queries.ts';
import { EarlierAnswers } from './earlier-answers.ts';

const GATEWAY = '10.0.0.254';
const SETUP = {
  name: 'api.example',
  server: '192.0.2.53',
  isForgeable: false,
  /** The container that has the client's address at the import. */
  containerNow: 'bot',
  /** The label app of the containers that the new rule selects. */
  app: 'bot',
  hasNames: true,
  isLearned: false,
  noWorld: false,
  lacksResolver: false,
  hostServers: ['192.0.2.1'],
  isFull: false,
  /** Whether the answer arrives after the import. */
  isLate: false,
};

/** Lets the container bot get an answer, imports a rule for api.example, and returns the calls to the learned names. */
function replayed(change: Partial<typeof SETUP>): string[] {
  const setup = { ...SETUP, ...change };
  const events: string[] = [];
  const { noWorld, lacksResolver } = setup;
  const owner = {
    containerId: 'bot',
    identity: 300,
    labels: ['container:app=bot'],
    noWorld,
    ...(lacksResolver && { lacksResolver }),
  };
  const endpoint = { owner, gateways: [GATEWAY] };
  const options = sketchOf<ConstructorParameters<typeof EarlierAnswers>[0]>({
    datapath: {
      endpoints: { withAddress: () => endpoint, withIdentity: () => [endpoint] },
      enforcement: { context: { mode: 'default', groupOf: () => 1 } },
    },
    runtime: { dnsServersOf: () => [SETUP.server] },
    hostServersOf: () => setup.hostServers,
    learnedNames: {
      has: () => setup.isLearned,
      add: (name, addresses, _ttl, container) => (
        events.push(`${container} ${name} ${addresses.join()}`),
        []
      ),
      save: () => {
        if (setup.isFull) throw new Error('no space left on device');
        events.push('save');
      },
    },
  });
  const answers = new EarlierAnswers(options);
  const answer = (): void =>
    answers.add(
      sketchOf<SeenQuery>({
        client: { address: '10.0.0.1' },
        server: { address: setup.server },
        dns: { query: setup.name, addresses: ['198.51.100.1'] },
        ...(setup.isForgeable && { isForgeable: true }),
      }),
    );
  if (!setup.isLate) answer();
  owner.containerId = setup.containerNow;
  const rule = {
    endpointSelector: { matchLabels: { app: setup.app } },
    egress: [{ toFQDNs: [{ matchName: 'api.example' }] }],
  };
  answers.allow(compile(setup.hasNames ? [rule] : []));
  if (setup.isLate) answer();
  return events;
}

test('an earlier answer counts if a configured server has given it, also behind Docker or the gateway', () => {
  for (const change of [{}, { server: DOCKER_DNS }, { server: GATEWAY, lacksResolver: true }])
    assert.deepEqual(replayed(change), ['bot api.example 198.51.100.1', 'save'], JSON.stringify(change));
});

test('an earlier answer allows nothing if it fails any check', () => {
  const changes: Partial<typeof SETUP>[] = [
    { isForgeable: true },
    { name: 'other.example' },
    { containerNow: 'other' },
    { app: 'other' },
    { isLearned: true },
    { noWorld: true },
    { server: '203.0.113.53' },
    { server: GATEWAY },
    { server: DOCKER_DNS, hostServers: [] },
  ];
  for (const change of changes) assert.deepEqual(replayed(change), ['save'], JSON.stringify(change));
});

test('without names in the policy, the earlier answers cause no work', () => {
  assert.deepEqual(replayed({ hasNames: false }), []);
});

test('a file that cannot be written does not stop the change of the rules', () => {
  assert.deepEqual(replayed({ isFull: true }), ['bot api.example 198.51.100.1']);
});

test('an answer that was on its way during a change of the rules is allowed when it arrives', () => {
  assert.deepEqual(replayed({ isLate: true }), ['save', 'bot api.example 198.51.100.1', 'save']);
  for (const other of [
    { server: '192.0.2.99' },
    { isForgeable: true },
    { name: 'other.example' },
    { app: 'other' },
  ])
    assert.deepEqual(replayed({ isLate: true, ...other }), ['save'], JSON.stringify(other));
});
