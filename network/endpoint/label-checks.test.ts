/** The checks of weir's labels when a container starts, and the warnings about those of running containers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, UserError } from '../../base/core/index.ts';
import { Presets, type Rule } from '../../policy/index.ts';
import { fakeHost, FakeMembership, memberOf } from './host.test-support.ts';
import { PolicyLabels, type PolicyLabelsSettings, type RequestProxy } from './policy-labels.ts';

const INVALID = { code: 'POLICY_LABEL_INVALID' };
const GLOB = 'a.test:443 GET /repos/*';

/** Refuses rules on requests and inspection. */
const REFUSING: RequestProxy = {
  checksServerNames: false,
  require(rules) {
    if (/"(http|inspect)"/.test(JSON.stringify(rules))) throw new UserError('PROXY_MISSING', 'no proxy');
  },
};

/** The network `n` has no rules, and the network `ruled` has `egress`. */
async function setUp(settings: Partial<PolicyLabelsSettings> = {}, proxy?: RequestProxy, egress = 'cache') {
  const host = fakeHost();
  await host.network('ruled', { policy: { egress } });
  await host.networks.setName('ruled', 'ruled');
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
  const all = { policyLabels: 'on', cloudMetadata: 'allow', ...settings } as const;
  const policy = new PolicyLabels(all, host.networks, log, proxy);
  const next = new FakeMembership();
  const membership = policy.before(next);
  const join = (labels: Record<string, string>, key = 'web'): Promise<void> =>
    membership.join(memberOf({ key, containerName: key, labels }));
  return { policy, membership, members: next.members, warnings, join };
}

function naming(name: string): Rule[] {
  return [{ endpointSelector: { matchLabels: { 'weir:name': name } }, ingress: [{}] }];
}

for (const [reason, labels, error] of [
  ['a misspelt key of another label', { 'weir.inspekt': 'all' }, INVALID],
  ['a wrong value of a sandbox label', { 'weir.inspect': 'yes' }, INVALID],
  ['rules on requests without a proxy', { 'weir.egress': 'a.test:443 GET /' }, { message: 'no proxy' }],
  ['inspection without a proxy', { 'weir.inspect': 'all' }, { message: 'label weir.inspect' }],
] as const)
  test(`a container with ${reason} does not start, but is restored`, async () => {
    const { policy, join, members } = await setUp({}, REFUSING);
    await assert.rejects(join(labels), error);
    assert.equal(members.size, 0);
    policy.isRestoring = true;
    await join(labels);
    assert.equal(members.size, 1);
  });

test('a container cannot exempt a name from inspection that its rules or its secrets need', async () => {
  const { join } = await setUp({ namesOfSecret: () => ['a.test'] });
  const exempt = { 'weir.inspect': 'all', 'weir.no-inspect': 'a.test' };
  await join(exempt);
  await assert.rejects(join({ ...exempt, 'weir.egress': 'a.test:443 GET /' }), {
    message: /its HTTP rules need/,
  });
  await assert.rejects(join({ ...exempt, 'weir.secrets': 'key' }), { message: /the secret key needs/ });
});

test('rules for identity labels need the proxy as those of a starting container do', async () => {
  const { policy } = await setUp({}, REFUSING);
  policy.requireProxy(['container:weir.egress=a.test:443']);
  assert.throws(() => policy.requireProxy(['container:weir.egress=a.test:443 GET /']), /no proxy/);
});

test('with policy-labels off, wrong rules neither stop a container nor cause a warning', async () => {
  const { policy, join } = await setUp({ policyLabels: 'off' });
  await join({ 'weir.ingress': 'db:http:x', 'weir.egress': GLOB });
  assert.deepEqual([policy.mistakes, policy.problem], [[], undefined]);
});

test('the presets are read again for a container that uses one, and a running container may have lost its own', async () => {
  const files = [{ name: 'new', path: 'new.txt', text: 'a.test' }];
  const presets = {
    current: new Presets(),
    refresh: async () => void (presets.current = new Presets(files)),
  };
  const { policy, join } = await setUp({ presets });
  await join({ 'weir.egress': 'db' });
  assert.deepEqual(presets.current.list(), []);
  await join({ 'weir.egress': '@new' });
  await assert.rejects(join({ 'weir.egress': '@lost' }), { message: /@lost is unknown/ });
  policy.isRestoring = true;
  await join({ 'weir.egress': '@lost' });
  assert.equal(policy.problem, undefined);
});

test('the container names in the rules of a network and in denials are part of identities', async () => {
  const { policy, membership, join } = await setUp();
  await join({ 'weir.egress-deny': 'vault' });
  assert.deepEqual([policy.hasName('vault'), policy.hasName('cache')], [true, false]);
  await membership.join(memberOf({ networkId: 'ruled' }));
  assert.equal(policy.hasName('cache'), true);
});

test('identities are updated once for each name', async () => {
  const { policy } = await setUp();
  const announced: unknown[] = [];
  policy.onNames.add(async (names) => void announced.push(names));
  for (const rules of [naming('a'), naming('a'), [...naming('a'), ...naming('b')]]) await policy.use(rules);
  assert.deepEqual(announced, [['a'], ['b']]);
});

test('a name that could not be included in identities is a problem until that succeeds', async () => {
  const { policy } = await setUp();
  let isFull = true;
  policy.onNames.add(async () => assert.ok(!isFull, 'full'));
  await policy.follow(naming('db'));
  assert.equal(policy.problem, 'rules for the container name db do not apply: full');
  isFull = false;
  await policy.follow(naming('db'));
  assert.equal(policy.problem, undefined);
});

test('the log names unknown labels of weir and doubtful rules', async () => {
  const { join, warnings } = await setUp();
  await join({ role: 'db', 'weir.egress': 'db' });
  assert.deepEqual(warnings, []);
  await join({ 'weir.note': 'x', 'weir.egress': 'GET' });
  assert.deepEqual(warnings, ['a label may have a mistake', 'a container has unknown labels']);
});

test('a mistake in the rules of labels, image or network is a warning until its containers have left', async () => {
  const { policy, membership, members, join } = await setUp({}, undefined, GLOB);
  const names = (): unknown[] =>
    policy.mistakes.map((line) => /^mistake in (.*?): weir.egress /.exec(line)?.[1]);
  await join({ 'weir.egress': 'a.test:443 GET /repos/.*' }, 'correct');
  await join({ 'weir.egress': GLOB }, 'a');
  await membership.join(memberOf({ key: 'b', containerName: 'b', imageRules: { egress: GLOB } }));
  await membership.join(memberOf({ key: 'c', containerName: 'c', networkId: 'ruled' }));
  assert.deepEqual(names(), ['a, b, c']);
  await join({ 'weir.egress': GLOB }, 'd');
  assert.deepEqual(names(), ['a, b, c, and 1 more']);
  for (const key of ['a', 'b', 'c', 'd']) await membership.leave(key);
  assert.deepEqual([names(), [...members.keys()]], [[], ['correct']]);
});
