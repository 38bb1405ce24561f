import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RESERVED } from '../../../base/identity/index.ts';
import { type Rule, RuleIndex } from '../../../policy/index.ts';
import { committed, parsed } from './enforcement.test-support.ts';
import { hostSubjectFlags, HOST_FLAGS } from './host-subject.ts';

const labelsOf = (app: string, network = 'shop'): string[] => [
  `container:app=${app}`,
  `weir:network=${network}`,
];
const allowing = (app: string, peer: string): object => ({
  endpointSelector: { matchLabels: { app } },
  ingress: [{ fromEndpoints: [{ matchLabels: { app: peer } }] }],
});
const ofKubernetes = (...rules: object[]): Rule[] =>
  parsed(...rules).map((rule) => ({ ...rule, isOfKubernetes: true }));

test('the flags of the host firewall are in force exactly while a rule selects the host', (t) => {
  const { enforcement, fake, hasPeer } = committed(t);
  const subject = { host: { name: 'one', labels: [] }, isAudit: true };
  const flags = (): number => fake.maps.config.get(0)!.flags & HOST_FLAGS;
  enforcement.setHost(subject);
  assert.equal(flags(), 0);
  enforcement.apply(
    parsed({ nodeSelector: {}, ingress: [{ fromEndpoints: [{ matchLabels: { app: 'db' } }] }] }),
  );
  assert.equal(flags(), hostSubjectFlags(subject));
  enforcement.addIdentity(300, labelsOf('db'));
  assert.equal(hasPeer(RESERVED.host, 300), true);
  enforcement.setHost(undefined);
  assert.equal(flags(), 0);
});

test('a host without rules does not become a subject with a new identity', (t) => {
  const { enforcement, policyMap } = committed(t);
  enforcement.addIdentity(300, labelsOf('db'));
  assert.equal(policyMap.hasSubject(RESERVED.host), false);
});

test('a change of Kubernetes resolves only the subjects that it selects, but all after a failed change', (t) => {
  const { enforcement, fake, policyMap } = committed(t);
  for (const [at, app] of ['web', 'db', 'cache'].entries()) enforcement.addIdentity(300 + at, labelsOf(app));
  const replace = t.mock.method(policyMap, 'replace');
  const resolvedBy = (change: () => void): number => {
    change();
    return replace.mock.calls.at(-1)!.arguments[0].size;
  };
  const allow = (peer: string) => () => enforcement.setKubernetes(ofKubernetes(allowing('web', peer)));
  assert.equal(resolvedBy(allow('db')), 1);
  assert.equal(
    resolvedBy(() => enforcement.refresh()),
    3,
  );
  const map = fake.raw('weir_policy');
  map.onWrite = (what) => assert.notEqual(what, 'set', 'no memory');
  assert.throws(() => enforcement.addIdentity(303, labelsOf('new')), /no memory/);
  map.onWrite = () => {};
  assert.equal(resolvedBy(allow('cache')), 3);
});

test('a number that has ended gets no entries by its former labels', (t) => {
  const { enforcement } = committed(t);
  enforcement.apply(parsed(allowing('web', 'db')));
  enforcement.addIdentity(300, labelsOf('web'));
  enforcement.removeIdentity(300);
  enforcement.addIdentity(300, labelsOf('cache'));
  const selecting = t.mock.method(RuleIndex.prototype, 'selecting');
  enforcement.addPeer(700, labelsOf('db'));
  assert.equal(selecting.mock.callCount(), 0);
});

test('the identity init leaves the maps and the known identities with its last endpoint', (t) => {
  const { enforcement, entriesOf } = committed(t);
  enforcement.addIdentity(RESERVED.init, ['reserved:init']);
  enforcement.removeIdentity(RESERVED.init);
  assert.deepEqual([entriesOf(RESERVED.init), enforcement.identities.local], [[], []]);
});

test('the request rules of two identities can meet unless both are known here and share no network', (t) => {
  const context = { mode: 'default', groupOf: (name: string) => name.length } as const;
  const { enforcement, policyMap } = committed(t, { context });
  const announce = t.mock.method(policyMap.requests, 'announce');
  enforcement.addIdentity(RESERVED.init, ['reserved:init']);
  for (const [at, network] of ['shop', 'shop', 'other'].entries())
    enforcement.addIdentity(300 + at, labelsOf(`app${at}`, network));
  const canMeet = announce.mock.calls.at(-1)!.arguments[0];
  assert.deepEqual(
    [canMeet(300, 301), canMeet(300, 302), canMeet(300, 700), canMeet(700, 300), canMeet(300, RESERVED.init)],
    [true, false, true, true, true],
  );
});
