/** The number of comparisons between selectors and labels, which decides how large a cluster can be. */
import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { sized } from '../../base/core/long.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { parsePolicy } from '../parse/parse.ts';
import { compile } from './compile.ts';
import { EndpointIndex } from './endpoint-index.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import { PeerIndex, resolve } from './resolve.ts';
import { RuleIndex } from './rule-index.ts';
import { Selector } from './selector.ts';

const context: PolicyContext = { mode: 'default', groupOf: () => 2 };

function peerOf(number: number): Peer {
  return { id: 256 + number, labels: [`container:app=${number}`, 'container:env=test', 'weir:network=shop'] };
}

/** Rule N allows application N + 1 to connect to application N. */
function rulesOf(count: number): ReturnType<typeof compile> {
  const rules = Array.from({ length: count }, (_, app) => ({
    endpointSelector: { matchLabels: { env: 'test', app: String(app) } },
    ingress: [{ fromEndpoints: [{ matchLabels: { env: 'test', app: String(app + 1) } }] }],
  }));
  return compile(parsePolicy(JSON.stringify(rules), 'rules.json'));
}

function comparisons(run: () => void): number {
  const matches = mock.method(Selector.prototype, 'matches');
  run();
  matches.mock.restore();
  return matches.mock.callCount();
}

test('a policy entry needs as many comparisons with ten rules and identities as with many', () => {
  const counts = [10, sized(300, 3_000)].map((count) => {
    const policy = rulesOf(count);
    const endpoints = new EndpointIndex(Array.from({ length: count }, (_, number) => peerOf(number)));
    let peers: (number | string)[] = [];
    const compared = comparisons(() => {
      const { entries } = resolve(policy, peerOf(5), new PeerIndex(endpoints, new Map()), context);
      peers = entries.filter(({ direction }) => direction === 'ingress').map(({ peer }) => peer);
    });
    assert.deepEqual(peers, [256 + 6]);
    return compared;
  });
  assert.deepEqual(counts, [2, 2]);
});

test('many endpoints with the same rule compare its peers once', () => {
  const rule = { endpointSelector: {}, ingress: [{ fromEndpoints: [{ matchLabels: { env: 'test' } }] }] };
  const policy = compile(parsePolicy(JSON.stringify([rule]), 'rules.json'));
  const all = Array.from({ length: 100 }, (_, number) => peerOf(number));
  const compared = comparisons(() => {
    const index = new PeerIndex(new EndpointIndex(all), new Map());
    for (const peer of all) assert.equal(resolve(policy, peer, index, context).entries.length > 100, true);
  });
  assert.equal(compared, 200);
});

test('removed endpoints are not found any more', () => {
  const [one, two] = [peerOf(1), peerOf(2)];
  const endpoints = new EndpointIndex([one, two, { id: 1, labels: ['reserved:host'] }]);
  const found = (labels: Record<string, string>): number[] =>
    endpoints.matching(new Selector({ matchLabels: labels })).map(({ id }) => id);
  assert.deepEqual(found({ env: 'test' }), [257, 258]);
  endpoints.delete(one);
  assert.deepEqual([found({ env: 'test' }), found({ app: '1' }), found({})], [[258], [], [258]]);
});

test('an endpoint that has replaced another one with its identity stays when that one is removed', () => {
  const [old, next] = [peerOf(1), peerOf(1)];
  const endpoints = new EndpointIndex([old, next]);
  endpoints.delete(old);
  endpoints.delete(old);
  assert.equal(endpoints.get(next.id), next);
  assert.deepEqual(endpoints.matching(new Selector({ matchLabels: { app: '1' } })), [next]);
  endpoints.delete(next);
  assert.equal(endpoints.get(next.id), undefined);
});

test('the index has the endpoints without known labels from the start, and no peers that are not endpoints', () => {
  const endpoints = new EndpointIndex([{ id: RESERVED.host, labels: ['reserved:host'] }, peerOf(1)]);
  assert.deepEqual(
    Array.from(endpoints, ({ id }) => id),
    [RESERVED.init, 257],
  );
});

test('a selector is compared only with the endpoints of its rarest label, whichever comes first', () => {
  const endpoints = new EndpointIndex(Array.from({ length: 10 }, (_, number) => peerOf(number)));
  const matchExpressions = [
    { key: 'app', operator: 'In' as const, values: ['3'] },
    { key: 'env', operator: 'In' as const, values: ['test'] },
  ];
  for (const each of [matchExpressions, matchExpressions.toReversed()])
    assert.equal(
      comparisons(() => endpoints.matching(new Selector({ matchExpressions: each }))),
      1,
    );
});

test('a subject is compared only with the rules for its rarest label, whichever comes first', () => {
  const env = { key: 'env', operator: 'In' as const, values: ['test'] };
  for (const isEnvFirst of [true, false]) {
    const rules = Array.from({ length: 10 }, (_, app) => {
      const own = { ...env, key: 'app', values: [String(app)] };
      return { endpointSelector: { matchExpressions: isEnvFirst ? [env, own] : [own, env] }, ingress: [{}] };
    });
    const index = RuleIndex.of(compile(rules).rules);
    assert.equal(
      comparisons(() => assert.equal(index.selecting(peerOf(3)).length, 1)),
      1,
    );
  }
});

test('endpoints without known labels are selected only by the label that says so', () => {
  const endpoints = new EndpointIndex([peerOf(1)]);
  const found = (operator: 'Exists' | 'DoesNotExist', key: string): number[] =>
    endpoints.matching(new Selector({ matchExpressions: [{ key, operator }] })).map(({ id }) => id);
  assert.deepEqual(
    [found('Exists', 'reserved:init'), found('DoesNotExist', 'tier')],
    [[RESERVED.init], [257]],
  );
});
