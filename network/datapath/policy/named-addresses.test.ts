import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DeclaredRules, parsePolicy, PUBLIC_NAMES, secretLabels } from '../../../policy/index.ts';
import type { Rule } from '../../../policy/index.ts';
import type { FakeMaps } from '../fake-maps.test-support.ts';
import { CONTAINER, namedRig, rulesOf } from './named-addresses.test-support.ts';

test('the addresses of a name in the policy are allowed at once, and further ones need no policy entry', (t) => {
  const { enforcement, isAllowed, size, add, forget } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  add('other.test', ['198.51.100.9']);
  add('api.example', ['198.51.100.1', '2001:db8::1']);
  const before = size();
  add('www.example', ['198.51.100.2']);
  assert.equal(size(), before);
  const addresses = ['198.51.100.1', '2001:db8::1', '198.51.100.2', '198.51.100.9'];
  assert.deepEqual(addresses.map(isAllowed), [true, true, true, false]);
  enforcement.apply(rulesOf('other.test'));
  assert.deepEqual(addresses.map(isAllowed), [false, false, false, true]);
  forget(CONTAINER, 'other.test', '198.51.100.9');
  assert.equal(isAllowed('198.51.100.9'), false);
});

test('the filters follow the names of a secret, and the imported rules stay', (t) => {
  let names: string[] | undefined = ['api.example'];
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}), namesOfSecret: () => names });
  const { enforcement, isAllowed, add } = namedRig(t, (labels) => declared.of(labels));
  enforcement.commit();
  enforcement.apply(rulesOf('api.example'));
  enforcement.addIdentity(CONTAINER, secretLabels(['key']));
  add('api.example', ['198.51.100.1']);
  add('www.example', ['198.51.100.2']);
  const filtersWith = (next: typeof names): unknown[] => {
    names = next;
    enforcement.redeclare();
    assert.deepEqual(['198.51.100.1', '198.51.100.2'].map(isAllowed), [true, false]);
    return [...enforcement.requests.sets.values()];
  };
  const [{ compiled }, filter] = [enforcement, { kind: 'tls', layers: [], secrets: ['key'] }];
  assert.deepEqual(filtersWith(['api.example']), [filter]);
  assert.equal(enforcement.compiled, compiled, 'a new value changes no rule');
  assert.deepEqual(filtersWith(['other.example']), []);
  assert.deepEqual(filtersWith(['*.example']), [filter]);
  assert.deepEqual(filtersWith(undefined), []);
});

test('an address stays allowed as long as one of its names is known', (t) => {
  const { fake, enforcement, isAllowed, size, add, forget } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  const before = size();
  add('a.example', ['198.51.100.1']);
  add('b.example', ['198.51.100.1']);
  const writes: string[] = [];
  fake.raw('weir_named').onWrite = (what) => void writes.push(what);
  forget(CONTAINER, 'a.example', '198.51.100.1');
  assert.deepEqual([isAllowed('198.51.100.1'), writes], [true, []], 'without a gap');
  forget(CONTAINER, 'b.example', '198.51.100.1');
  assert.deepEqual([isAllowed('198.51.100.1'), size()], [false, before], 'no policy entry is left');
});

test('a further name of an address takes the same work however many names and patterns are known', (t) => {
  const { enforcement, add } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  const sites = Array.from({ length: 20 }, (_, at) => `*.site${at}.example`);
  enforcement.apply(rulesOf('*.cdn.example', ...sites));
  /** A name is compared with a pattern by its end first. */
  const comparisonsFor = (name: string): number => {
    const { mock } = t.mock.method(String.prototype, 'endsWith');
    add(name, ['198.51.100.1']);
    mock.restore();
    return mock.callCount();
  };
  comparisonsFor('n0.cdn.example');
  const second = comparisonsFor('n1.cdn.example');
  for (let at = 2; at < 300; at++) add(`n${at}.cdn.example`, ['198.51.100.1']);
  assert.equal(comparisonsFor('n300.cdn.example'), second);
  assert.ok(second > 0 && second < sites.length, String(second));
});

test('events get only the first ten names of an address with thousands', (t) => {
  const { enforcement, add } = namedRig(t);
  enforcement.commit();
  const names = Array.from({ length: 2000 }, (_, at) => `n${at}.cdn.example`);
  for (const name of names) add(name, ['198.51.100.1']);
  assert.deepEqual(enforcement.named.namesOf('198.51.100.1'), names.slice(0, 10));
  assert.deepEqual(enforcement.named.namesOf('198.51.100.2'), []);
});

test('the rules of a new identity apply to addresses that its container has resolved before', (t) => {
  const { enforcement, fake, isAllowed, answer } = namedRig(t, (labels) =>
    labels.includes('container:new') ? rulesOf('*.example') : [],
  );
  enforcement.commit();
  enforcement.apply(rulesOf('api.example'));
  enforcement.addIdentity(CONTAINER + 1, []);
  answer(CONTAINER + 1, 'api.example', ['198.51.100.1'], CONTAINER);
  answer(CONTAINER + 1, 'www.example', ['198.51.100.2'], CONTAINER);
  enforcement.addIdentity(CONTAINER, ['container:new']);
  const container = `c${CONTAINER}`;
  enforcement.named.attach(container, { container, number: CONTAINER, subjects: [CONTAINER] }, () =>
    assert.equal(fake.raw('weir_named').size, 3, 'both identities have their entries'),
  );
  assert.equal(fake.raw('weir_named').size, 2);
  assert.deepEqual(['198.51.100.1', '198.51.100.2'].map(isAllowed), [true, true]);
});

test('a name cannot open addresses of containers, hosts, loopback or metadata', (t) => {
  const { enforcement, isAllowed, add } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*'));
  const addresses = ['10.210.1.2', '192.0.2.1', '127.0.0.1', '169.254.169.254', '::1', 'fe80::1'];
  addresses.push('0.0.0.0', '255.255.255.255', '224.0.0.251', '::', 'ff02::1');
  addresses.push('100.100.100.200', 'fd00:ec2::254', 'fd20:ce::254');
  // NAT64 gateways translate these to 169.254.169.254 and 192.0.2.1
  addresses.push('64:ff9b::a9fe:a9fe', '64:ff9b::c000:201');
  add('evil.example', addresses);
  assert.deepEqual(addresses.filter(isAllowed), []);
  const site = ['10.0.0.7', 'fd00::7', '64:ff9b::c633:6407'];
  add('intranet.example', site);
  assert.deepEqual(site.filter(isAllowed), site, 'private addresses outside of the cluster are possible');
});

test("all public names exclude the /48 of the host's IPv6 addresses, also after these have changed", (t) => {
  const { ipcache, enforcement, isAllowed, add } = namedRig(t);
  const moveTo = (address: string): void => {
    ipcache.update({ host: ['192.0.2.1', address] });
    enforcement.named.updateSite();
  };
  moveTo('2001:db8:1::1');
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply([{ endpointSelector: {}, egress: [{ toFQDNs: [{ matchPattern: PUBLIC_NAMES }] }] }]);
  const addresses = ['2001:db8:1:ff::9', '2001:db8:2::9', '192.0.2.9'];
  add('nas.example', addresses);
  assert.deepEqual(addresses.map(isAllowed), [false, true, true]);
  moveTo('2001:db8:2:1::1');
  assert.deepEqual(addresses.map(isAllowed), [true, false, true]);
});

test('an address that is also a range of the policy keeps the identity of the range when its name is forgotten', (t) => {
  const { fake, enforcement, add, forget, namedAt } = namedRig(t);
  enforcement.commit();
  const range = [{ endpointSelector: {}, egress: [{ toCIDR: ['198.51.100.1/32'] }] }];
  enforcement.apply([...parsePolicy(JSON.stringify(range), 'range'), ...rulesOf('*.example')]);
  enforcement.addIdentity(CONTAINER, []);
  const identityOf = (): number | undefined =>
    namedAt(CONTAINER, '198.51.100.1') ||
    [...fake.maps.ipcache.entries()].find(([key]) => key.address === '198.51.100.1')?.[1].identity;
  const before = identityOf();
  add('a.example', ['198.51.100.1']);
  assert.notEqual(identityOf(), before);
  forget(CONTAINER, 'a.example', '198.51.100.1');
  assert.equal(identityOf(), before);
});

test('an address that the map had no space for is allowed when its name resolves again', (t) => {
  const { fake, enforcement, isAllowed, add } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  fake.raw('weir_named').maxEntries = 0;
  assert.throws(() => add('a.example', ['198.51.100.1']));
  fake.raw('weir_named').maxEntries = 1;
  add('a.example', ['198.51.100.1']);
  assert.equal(isAllowed('198.51.100.1'), true);
});

test('an answer opens nothing for another container of the same identity', (t) => {
  const { enforcement, answer, forget, namedAt } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  const opened = (address: string) => [1, 2].filter((number) => namedAt(CONTAINER, address, number) !== 0);
  answer(CONTAINER, 'a.example', ['198.51.100.1', '198.51.100.3'], 1);
  answer(CONTAINER, 'b.example', ['198.51.100.2', '198.51.100.3'], 2);
  const addresses = ['198.51.100.1', '198.51.100.2', '198.51.100.3'];
  assert.deepEqual(addresses.map(opened), [[1], [2], [1, 2]]);
  assert.deepEqual(enforcement.named.namesOf('198.51.100.3', 'c2'), ['b.example']);
  enforcement.apply(rulesOf('a.example'));
  assert.deepEqual(addresses.map(opened), [[1], [], [1]]);
  enforcement.apply(rulesOf('*.example'));
  forget(1, 'a.example', '198.51.100.3');
  assert.deepEqual(addresses.map(opened), [[1], [2], [2]]);
  enforcement.named.detach('c2');
  assert.deepEqual(addresses.map(opened), [[1], [], []]);
});

test("all public names exclude the host's /48 also after an update of the addresses has failed", (t) => {
  const { fake, ipcache, enforcement, isAllowed, add } = namedRig(t);
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply([{ endpointSelector: {}, egress: [{ toFQDNs: [{ matchPattern: PUBLIC_NAMES }] }] }]);
  add('nas.example', ['2001:db8:1::8']);
  ipcache.update({ host: ['2001:db8:1::1'] });
  fake.raw('weir_named').onWrite = () => assert.fail('cannot write');
  assert.throws(() => enforcement.named.updateSite(), /cannot write/);
  fake.raw('weir_named').onWrite = () => {};
  add('nas.example', ['2001:db8:1::9']);
  assert.equal(isAllowed('2001:db8:1::9'), false);
  enforcement.named.updateSite();
  assert.equal(isAllowed('2001:db8:1::8'), false);
});

test('a container that cannot get all entries of a new identity gets none of them', (t) => {
  const { fake, enforcement, add, answer } = namedRig(t);
  enforcement.commit();
  for (const id of [CONTAINER, CONTAINER + 1]) enforcement.addIdentity(id, []);
  enforcement.apply(rulesOf('*.example'));
  add('a.example', ['198.51.100.1', '198.51.100.2']);
  fake.raw('weir_named').maxEntries = 3;
  assert.throws(() => answer(CONTAINER + 1, 'a.example', [], CONTAINER), /map is full/);
  assert.deepEqual([fake.raw('weir_named').size, enforcement.named.differences().size], [2, 0]);
});

test('after a restart, only names that are still known are allowed', (t) => {
  const first = namedRig(t);
  first.enforcement.commit();
  first.enforcement.addIdentity(CONTAINER, []);
  first.enforcement.apply(rulesOf('*.example'));
  first.add('a.example', ['198.51.100.1', '198.51.100.2']);
  const { enforcement, isAllowed, add } = namedRig(t, undefined, first.fake);
  enforcement.apply(rulesOf('*.example'));
  enforcement.addIdentity(CONTAINER, []);
  add('a.example', ['198.51.100.1']);
  enforcement.commit();
  assert.deepEqual(['198.51.100.1', '198.51.100.2'].map(isAllowed), [true, false]);
});

test('after a restart, addresses keep their identity only if the rules still treat all of them alike', (t) => {
  const names = ['a.example', 'a.test', 'b.test'];
  const start = (rules: Rule[], fake?: FakeMaps) => {
    const rig = namedRig(t, undefined, fake);
    rig.enforcement.apply(rules);
    rig.enforcement.addIdentity(CONTAINER, []);
    for (const [at, name] of names.entries()) rig.add(name, [`198.51.100.${at}`]);
    rig.enforcement.commit();
    return { fake: rig.fake, identities: names.map((_, at) => rig.namedAt(CONTAINER, `198.51.100.${at}`)) };
  };
  const first = start(rulesOf('*.example', '*.test'));
  assert.deepEqual(start(rulesOf('*.example', '*.test'), first.fake).identities, first.identities);
  const { identities } = start([...rulesOf('*.example', '*.test'), ...rulesOf('a.test')], first.fake);
  assert.deepEqual(
    identities.map((identity) => first.identities.includes(identity)),
    [true, false, true],
  );
});
