/** A change of the rules of Kubernetes, or a new identity, computes only the entries that it can alter. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import * as fc from '../../../base/core/random.test-support.ts';
import { sized } from '../../../base/core/long.test-support.ts';
import { meshIdentity, RESERVED } from '../../../base/identity/index.ts';
import { type Rule, RuleIndex, Selector } from '../../../policy/index.ts';
import { Identities } from '../../../policy/resolve/identities.test-support.ts';
import * as random from '../../../policy/resolve/random-policy.test-support.ts';
import { committed, manyPorts, parsed } from './enforcement.test-support.ts';

type Rig = ReturnType<typeof committed>;

const labelsOf = (app: number | string, network = 'pods'): string[] => [
  `k8s:app=${app}`,
  `weir:network=${network}`,
];

function ofKubernetes(...rules: object[]): Rule[] {
  return parsed(...rules).map((rule) => ({ ...rule, isOfKubernetes: true }));
}

function allowing(app: number | string, peer: number | string, port = 80): object {
  const toPorts = [{ ports: [{ port: String(port), protocol: 'TCP' }] }];
  return {
    endpointSelector: { matchLabels: { app: String(app) } },
    ingress: [{ fromEndpoints: [{ matchLabels: { app: String(peer) } }], toPorts }],
  };
}

/** Returns what the datapath finds now, without the numbers of generations and sets. */
function inForce({ fake: { maps }, policyMap, enforcement }: Rig): object {
  const isCurrent = ([{ generation }]: readonly [{ generation: number }, unknown]): boolean =>
    generation === policyMap.generation;
  const entries = [...maps.policy.entries()].filter(isCurrent);
  const requests = [...maps.request.entries()].filter(isCurrent).map(([key]) => [key, {}] as const);
  const [policy, request] = [entries, requests].map((all) =>
    all.map(([key, value]) => JSON.stringify([{ ...key, generation: 0 }, value])).toSorted(),
  );
  const states = enforcement.identities.local.map(({ id }) => [
    enforcement.enforced(id),
    enforcement.restricted().includes(id),
  ]);
  return { policy, request, states, sizes: [policyMap.size, policyMap.meshSize] };
}

function expectAsFromScratch(rig: Rig): void {
  const found = inForce(rig);
  rig.enforcement.refresh();
  assert.deepEqual(found, inForce(rig));
}

function selectorsMatchedAmong(t: TestContext, count: number): number {
  const { enforcement } = committed(t);
  const apps = count / 4;
  for (let app = 0; app < 10; app++) enforcement.addIdentity(300 + app, labelsOf(app));
  const others = Array.from({ length: count }, (_, at) => allowing(1 + (at % apps), at % 10, 1_000 + at));
  const kept = ofKubernetes(...others);
  enforcement.setKubernetes([...kept, ...ofKubernetes(allowing(0, 1))]);
  for (let app = 10; app <= apps; app++) enforcement.addIdentity(300 + app, labelsOf(app));
  const matches = t.mock.method(Selector.prototype, 'matches');
  enforcement.setKubernetes([...kept, ...ofKubernetes(allowing(0, 1, 81))]);
  matches.mock.restore();
  return matches.mock.callCount();
}

test('a changed rule matches as many selectors among 400 rules and 100 identities as among a tenth of them', (t) => {
  assert.equal(selectorsMatchedAmong(t, 400), selectorsMatchedAmong(t, 40));
});

test('after any changes of rules, identities and names, the entries are those of a computation from scratch', async (t) => {
  const step = fc.record({
    rule: fc.nat(11),
    endpoint: fc.nat(5),
    event: fc.constantFrom('none', 'local', 'local', 'remote', 'gone', 'name'),
    named: random.namedAddress,
  });
  const inputs = fc.tuple(
    fc.tuple(random.rulesWithAuthentication, random.wholeRules),
    random.neighbours,
    fc.array(step, { minLength: 10, maxLength: 10 }),
  );
  for (const [texts, neighbours, steps] of await fc.sample(inputs, { numRuns: sized(25, 1_500) })) {
    const rig = committed(t);
    const [{ enforcement }, identities] = [rig, new Identities([])];
    const [rules, peers] = [ofKubernetes(...texts.flat()), neighbours.map((each) => identities.of(each))];
    const used = new Set<Rule>();
    for (const { rule, endpoint, event, named } of steps) {
      const [{ id, labels }, toggled] = [peers[endpoint % peers.length]!, rules[rule % rules.length]!];
      if (event === 'local') enforcement.addIdentity(id, labels);
      if (event === 'remote') enforcement.addPeer(id, labels);
      if (event === 'gone') {
        enforcement.named.detach(`c${id}`);
        enforcement.removeIdentity(id);
        enforcement.removePeer(id);
      }
      if (event === 'name' && named.kind === 'address')
        for (const each of enforcement.identities.local)
          rig.answer(each.id, named.name ?? '', [named.address]);
      if (!used.delete(toggled)) used.add(toggled);
      enforcement.setKubernetes([...used]);
    }
    expectAsFromScratch(rig);
  }
});

test('a subject that the change does not select follows a network that has changed meanwhile', (t) => {
  const groups = new Map([['pods', 2]]);
  const rig = committed(t, { context: { mode: 'default', groupOf: (name) => groups.get(name) ?? 0 } });
  const { enforcement, hasPeer } = rig;
  const kept = ofKubernetes(allowing('web', 'db'));
  enforcement.addIdentity(300, labelsOf('web'));
  enforcement.addPeer(700, labelsOf('db', 'late'));
  enforcement.setKubernetes(kept);
  groups.set('late', 2);
  enforcement.setKubernetes([...kept, ...ofKubernetes(allowing('other', 'db'))]);
  assert.equal(hasPeer(300, 700), true);
  // a peer is added while the network is there only briefly
  groups.delete('late');
  enforcement.refresh();
  groups.set('late', 2);
  enforcement.addPeer(701, [...labelsOf('db', 'late'), 'k8s:version=2']);
  groups.delete('late');
  enforcement.setKubernetes(kept);
  assert.equal(hasPeer(300, 701), false);
});

test('a subject that the change does not select keeps the entries for the address of its name', (t) => {
  const { enforcement, hasPeer, answer, namedAt } = committed(t);
  const [own, other] = ofKubernetes(
    { endpointSelector: { matchLabels: { app: 'web' } }, egress: [{ toFQDNs: [{ matchName: 'a.test' }] }] },
    { endpointSelector: { matchLabels: { app: 'db' } }, egress: [{ toFQDNs: [{ matchPattern: '*.test' }] }] },
  );
  enforcement.addIdentity(300, labelsOf('web'));
  enforcement.setKubernetes([own!]);
  answer(300, 'a.test', ['198.51.100.1']);
  enforcement.setKubernetes([own!, other!]);
  assert.equal(hasPeer(300, namedAt(300, '198.51.100.1')), true);
});

test('the former generation is deleted whole, although a peer of a subject that has stayed is removed first', (t) => {
  const { enforcement, fake, policyMap } = committed(t);
  const kept = ofKubernetes(allowing('web', 'db'));
  enforcement.addIdentity(300, labelsOf('web'));
  enforcement.addPeer(700, labelsOf('db'));
  enforcement.setKubernetes(kept);
  enforcement.setKubernetes([...kept, ...ofKubernetes(allowing('other', 'db'))]);
  enforcement.removePeer(700);
  enforcement.setKubernetes(kept);
  assert.equal(fake.raw('weir_policy').size, 2 * policyMap.size);
});

test('another cluster gives way to a changed rule, although its entries are of a subject that the rule does not select', (t) => {
  const { enforcement, fake, hasPeer } = committed(t);
  const other = meshIdentity(1, 300);
  const fromEndpoints = [{ matchLabels: { 'weir:cluster': 'us', 'weir:network': 'pods' } }];
  const [kept, large] = ofKubernetes(
    {
      endpointSelector: { matchLabels: { app: 'web' } },
      ingress: [{ fromEndpoints, toPorts: manyPorts(40) }],
    },
    { endpointSelector: { matchLabels: { app: 'db' } }, ingress: [{ toPorts: manyPorts(60) }] },
  );
  fake.raw('weir_policy').maxEntries = 200;
  enforcement.addIdentity(300, labelsOf('web'));
  enforcement.addIdentity(301, labelsOf('db'));
  enforcement.setKubernetes([kept!]);
  enforcement.addPeer(other, [...labelsOf('db'), 'weir:cluster=us']);
  assert.equal(hasPeer(300, other), true);
  enforcement.setKubernetes([kept!, large!]);
  assert.deepEqual([hasPeer(300, other), enforcement.enforced(301).ingress], [false, true]);
});

function subjectsResolvedAmong(t: TestContext, count: number): number {
  const { enforcement, hasPeer } = committed(t);
  for (let app = 0; app < count; app++) enforcement.addIdentity(300 + app, labelsOf(app));
  enforcement.apply(parsed(allowing(0, 'new'), allowing(1, 2)));
  const selecting = t.mock.method(RuleIndex.prototype, 'selecting');
  enforcement.addIdentity(900, labelsOf('new'));
  selecting.mock.restore();
  assert.equal(hasPeer(300, 900), true);
  return selecting.mock.callCount();
}

test('a new identity resolves as many subjects among 100 as among 10', (t) => {
  assert.equal(subjectsResolvedAmong(t, 100), subjectsResolvedAmong(t, 10));
});

test('a new identity gets its entries from each kind of rule that can name it', (t) => {
  const web = { matchLabels: { app: 'web' } };
  const db = [{ matchLabels: { app: 'db' } }];
  const kinds: [number, object][] = [
    [300, { endpointSelector: web, egress: [{ toEndpoints: db }] }],
    [300, { endpointSelector: web, ingressDeny: [{ fromEndpoints: db }] }],
    [300, { endpointSelector: web, ingress: [{ fromEntities: ['cluster'] }] }],
    [300, { endpointSelector: web, ingress: [{ fromEndpoints: [{}] }] }],
    [300, { endpointSelector: web, ingress: [{ fromRequires: db }, { fromEntities: ['all'] }] }],
    [300, { endpointSelector: web, egress: [{ toRequires: db }, { toEntities: ['all'] }] }],
    [
      RESERVED.init,
      { endpointSelector: { matchLabels: { 'reserved:init': '' } }, egress: [{ toEntities: ['cluster'] }] },
    ],
  ];
  for (const [subject, rule] of kinds) {
    const context = { mode: 'default', groupOf: () => 2, isClosed: () => true } as const;
    const { enforcement, hasPeer } = committed(t, { context });
    enforcement.addIdentity(RESERVED.init, ['reserved:init']);
    enforcement.addIdentity(300, labelsOf('web'));
    enforcement.apply(parsed(rule));
    enforcement.addPeer(700, labelsOf('db'));
    assert.equal(hasPeer(subject, 700), true, JSON.stringify(rule));
  }
});

test('after any new identities under fixed rules, the entries are those of a computation from scratch', async (t) => {
  const inputs = fc.tuple(
    fc.tuple(random.rulesWithAuthentication, random.wholeRules),
    random.neighbours,
    fc.array(fc.boolean(), { minLength: 6, maxLength: 6 }),
  );
  for (const [texts, neighbours, areLocal] of await fc.sample(inputs, { numRuns: sized(25, 1_500) })) {
    const [rig, identities] = [committed(t), new Identities([])];
    rig.enforcement.apply(parsed(...texts.flat()));
    for (const [at, { id, labels }] of neighbours.map((each) => identities.of(each)).entries())
      if (at === 0 || areLocal[at] === true) rig.enforcement.addIdentity(id, labels);
      else rig.enforcement.addPeer(id, labels);
    expectAsFromScratch(rig);
  }
});

const reaching = (app: number | string, peers: object): object => ({
  endpointSelector: { matchLabels: { app: String(app) } },
  egress: [peers],
});

function subjectsResolvedForAnswerAmong(t: TestContext, count: number): number {
  const { enforcement, hasPeer, answer, namedAt } = committed(t);
  const apps = Array.from({ length: count }, (_, app) => app);
  for (const app of apps) enforcement.addIdentity(300 + app, labelsOf(app));
  enforcement.apply(parsed(...apps.map((app) => reaching(app, { toFQDNs: [{ matchName: `${app}.test` }] }))));
  const selecting = t.mock.method(RuleIndex.prototype, 'selecting');
  answer(300, '0.test', ['198.51.100.1']);
  selecting.mock.restore();
  assert.equal(hasPeer(300, namedAt(300, '198.51.100.1')), true);
  return selecting.mock.callCount();
}

test('a DNS answer resolves no subject', (t) => {
  assert.equal(subjectsResolvedForAnswerAmong(t, 10), 0);
});

test('the address of a DNS answer gets its entries from each kind of rule that can name it', (t) => {
  const web = { endpointSelector: { matchLabels: { app: 'web' } } };
  const toPorts = manyPorts(1);
  const kinds: Rule[][] = [
    parsed(reaching('web', { toFQDNs: [{ matchPattern: '*.test' }], toPorts })),
    parsed(
      reaching('web', { toCIDR: ['198.51.0.0/16'], toPorts }),
      reaching('db', { toCIDR: ['198.51.100.0/24'] }),
    ),
    parsed({ ...web, egressDeny: [{ toCIDR: ['198.51.100.0/24'], toPorts }] }),
    [{ ...web, secret: { name: 'key', names: ['a.test:1000'] } }],
  ];
  const toName = {
    toFQDNs: [{ matchName: 'a.test' }],
    toPorts: [{ ports: [{ port: '22', protocol: 'TCP' }] }],
  };
  for (const rules of kinds) {
    const rig = committed(t);
    rig.enforcement.addIdentity(300, labelsOf('web'));
    rig.enforcement.apply([...rules, ...parsed(reaching('web', toName))]);
    rig.answer(300, 'a.test', ['198.51.100.1']);
    const id = rig.namedAt(300, '198.51.100.1');
    const entries = [...rig.entriesOf(300), ...rig.policyMap.requests.entries()];
    assert.ok(
      entries.some(({ peer, port }) => peer === id && port === 1000),
      JSON.stringify(rules),
    );
    expectAsFromScratch(rig);
  }
});

test('after any DNS answers under fixed rules, the entries are those of a computation from scratch', async (t) => {
  const inputs = fc.tuple(
    random.wholeRules,
    random.neighbours,
    fc.array(random.namedAddress, { minLength: 5, maxLength: 5 }),
  );
  for (const [texts, neighbours, answers] of await fc.sample(inputs, { numRuns: sized(25, 1_500) })) {
    const [rig, identities] = [committed(t), new Identities([])];
    rig.enforcement.apply(parsed(...texts));
    for (const { id, labels } of neighbours.map((each) => identities.of(each))) {
      rig.enforcement.addIdentity(id, labels);
      for (const answer of answers)
        if (answer.kind === 'address') rig.answer(id, answer.name ?? '', [answer.address]);
    }
    expectAsFromScratch(rig);
  }
});
