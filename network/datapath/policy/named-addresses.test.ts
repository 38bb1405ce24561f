import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog, Supervisor } from '../../../base/core/index.ts';
import { EMPTY_CONFIG, PolicyDirection, PolicyVerdict } from '../../../bpf/index.ts';
import { CidrIdentities } from '../../../base/identity/index.ts';
import { DeclaredRules, parsePolicy, PUBLIC_NAMES, secretLabels } from '../../../policy/index.ts';
import type { Rule } from '../../../policy/index.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { Enforcement } from './enforcement.ts';
import { Ipcache, ipcacheKeyText } from './ipcache.ts';
import { PolicyMap } from './map.ts';

const CONTAINER = 300;

function rig(declaredRules: (labels: readonly string[]) => Rule[] = () => [], fake = fakeMaps()) {
  fake.maps.config.set(0, fake.maps.config.get(0) ?? EMPTY_CONFIG);
  const policyMap = new PolicyMap(fake.maps, new Supervisor(silentLog));
  const ipcache = new Ipcache(fake.maps.ipcache);
  ipcache.update({ cluster: ['10.210.0.0/16'], host: ['192.0.2.1'] });
  const cidrs = new CidrIdentities(ipcache.sources.policy, ipcache.namedIdentities);
  const context = { mode: 'default', groupOf: () => 0 } as const;
  const enforcement = new Enforcement({ policyMap, ipcache, cidrs, context, declaredRules });
  /** Whether the container may connect to an address. */
  const isAllowed = (address: string): boolean => {
    const { generation } = fake.maps.config.get(0)!;
    const text = `${address}/${address.includes(':') ? 128 : 32}`;
    const peer = [...fake.maps.ipcache.entries()].find(([key]) => ipcacheKeyText(key) === text)?.[1].identity;
    return [...fake.maps.policy.entries()].some(
      ([key, { verdict }]) =>
        key.generation === generation &&
        key.subject === CONTAINER &&
        key.direction === PolicyDirection.DIRECTION_EGRESS &&
        key.peer === peer &&
        verdict === PolicyVerdict.VERDICT_ALLOW,
    );
  };
  const size = (): number => [...fake.maps.policy.entries()].length;
  return { fake, ipcache, enforcement, isAllowed, size, close: () => policyMap.close() };
}

const rulesOf = (...names: string[]): Rule[] =>
  parsePolicy(
    JSON.stringify([
      { endpointSelector: {}, egress: [{ toFQDNs: names.map((matchPattern) => ({ matchPattern })) }] },
    ]),
    'rules',
  );

test('the addresses of a name in the policy are allowed at once, and further ones need no policy entry', () => {
  const { enforcement, isAllowed, size, close } = rig();
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  enforcement.addNames('other.test', ['198.51.100.9']);
  enforcement.addNames('api.example', ['198.51.100.1', '2001:db8::1']);
  const before = size();
  enforcement.addNames('www.example', ['198.51.100.2']);
  assert.equal(size(), before);
  const addresses = ['198.51.100.1', '2001:db8::1', '198.51.100.2', '198.51.100.9'];
  assert.deepEqual(addresses.map(isAllowed), [true, true, true, false]);
  enforcement.apply(rulesOf('other.test'));
  assert.deepEqual(addresses.map(isAllowed), [false, false, false, true]);
  enforcement.removeNames([{ name: 'other.test', address: '198.51.100.9' }]);
  assert.equal(isAllowed('198.51.100.9'), false);
  close();
});

test('the filters follow the names of a secret, and the imported rules stay', () => {
  let names: string[] | undefined = ['api.example'];
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}), namesOfSecret: () => names });
  const { enforcement, isAllowed, close } = rig((labels) => declared.of(labels));
  enforcement.commit();
  enforcement.apply(rulesOf('api.example'));
  enforcement.addIdentity(CONTAINER, secretLabels(['key']));
  enforcement.addNames('api.example', ['198.51.100.1']);
  enforcement.addNames('www.example', ['198.51.100.2']);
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
  close();
});

test('an address stays allowed as long as one of its names is known', () => {
  const { fake, enforcement, isAllowed, size, close } = rig();
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  const before = size();
  enforcement.addNames('a.example', ['198.51.100.1']);
  enforcement.addNames('b.example', ['198.51.100.1']);
  const deleted: string[] = [];
  const remove = fake.maps.ipcache.delete.bind(fake.maps.ipcache);
  fake.maps.ipcache.delete = (key) => {
    deleted.push(ipcacheKeyText(key));
    return remove(key);
  };
  enforcement.removeNames([{ name: 'a.example', address: '198.51.100.1' }]);
  assert.deepEqual([isAllowed('198.51.100.1'), deleted], [true, []], 'without a gap');
  enforcement.removeNames([{ name: 'b.example', address: '198.51.100.1' }]);
  assert.deepEqual([isAllowed('198.51.100.1'), size()], [false, before], 'no policy entry is left');
  close();
});

test('a further name of an address takes the same work however many names and patterns are known', (t) => {
  const { enforcement, close } = rig();
  enforcement.commit();
  const sites = Array.from({ length: 20 }, (_, at) => `*.site${at}.example`);
  enforcement.apply(rulesOf('*.cdn.example', ...sites));
  /** Names and patterns are split into labels to compare them. */
  const splitsFor = (name: string): number => {
    const { mock } = t.mock.method(String.prototype, 'split');
    enforcement.addNames(name, ['198.51.100.1']);
    mock.restore();
    return mock.callCount();
  };
  splitsFor('n0.cdn.example');
  const second = splitsFor('n1.cdn.example');
  for (let at = 2; at < 300; at++) enforcement.addNames(`n${at}.cdn.example`, ['198.51.100.1']);
  assert.equal(splitsFor('n300.cdn.example'), second);
  assert.ok(second > 0 && second < sites.length, String(second));
  close();
});

test('events get only the first ten names of an address with thousands', () => {
  const { enforcement, close } = rig();
  enforcement.commit();
  const names = Array.from({ length: 2000 }, (_, at) => `n${at}.cdn.example`);
  for (const name of names) enforcement.addNames(name, ['198.51.100.1']);
  assert.deepEqual(enforcement.namesOf('198.51.100.1'), names.slice(0, 10));
  assert.deepEqual(enforcement.namesOf('198.51.100.2'), []);
  close();
});

test('rules of a new container apply to addresses that were resolved before', () => {
  const { enforcement, isAllowed, close } = rig((labels) =>
    labels.includes('container:new') ? rulesOf('*.example') : [],
  );
  enforcement.commit();
  enforcement.apply(rulesOf('api.example'));
  enforcement.addIdentity(CONTAINER + 1, []);
  enforcement.addNames('api.example', ['198.51.100.1']);
  enforcement.addNames('www.example', ['198.51.100.2']);
  enforcement.addIdentity(CONTAINER, ['container:new']);
  assert.deepEqual(['198.51.100.1', '198.51.100.2'].map(isAllowed), [true, true]);
  close();
});

test('a name cannot open addresses of containers, hosts, loopback or metadata', () => {
  const { enforcement, isAllowed, close } = rig();
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*'));
  const addresses = ['10.210.1.2', '192.0.2.1', '127.0.0.1', '169.254.169.254', '::1', 'fe80::1'];
  addresses.push('0.0.0.0', '255.255.255.255', '224.0.0.251', '::', 'ff02::1');
  addresses.push('100.100.100.200', 'fd00:ec2::254', 'fd20:ce::254');
  // NAT64 gateways translate these to 169.254.169.254 and 192.0.2.1
  addresses.push('64:ff9b::a9fe:a9fe', '64:ff9b::c000:201');
  enforcement.addNames('evil.example', addresses);
  assert.deepEqual(addresses.filter(isAllowed), []);
  const site = ['10.0.0.7', 'fd00::7', '64:ff9b::c633:6407'];
  enforcement.addNames('intranet.example', site);
  assert.deepEqual(site.filter(isAllowed), site, 'private addresses outside of the cluster are possible');
  close();
});

test("all public names exclude the /48 of the host's IPv6 addresses, also after these have changed", () => {
  const { ipcache, enforcement, isAllowed, close } = rig();
  const moveTo = (address: string): void => {
    ipcache.update({ host: ['192.0.2.1', address] });
    enforcement.updateSite();
  };
  moveTo('2001:db8:1::1');
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply([{ endpointSelector: {}, egress: [{ toFQDNs: [{ matchPattern: PUBLIC_NAMES }] }] }]);
  const addresses = ['2001:db8:1:ff::9', '2001:db8:2::9', '192.0.2.9'];
  enforcement.addNames('nas.example', addresses);
  assert.deepEqual(addresses.map(isAllowed), [false, true, true]);
  moveTo('2001:db8:2:1::1');
  assert.deepEqual(addresses.map(isAllowed), [true, false, true]);
  close();
});

test('an address that is also a range of the policy keeps the identity of the range when its name is forgotten', () => {
  const { fake, enforcement, close } = rig();
  enforcement.commit();
  const range = [{ endpointSelector: {}, egress: [{ toCIDR: ['198.51.100.1/32'] }] }];
  enforcement.apply([...parsePolicy(JSON.stringify(range), 'range'), ...rulesOf('*.example')]);
  const identityOf = (): number | undefined =>
    [...fake.maps.ipcache.entries()].find(([key]) => key.address === '198.51.100.1')?.[1].identity;
  const before = identityOf();
  enforcement.addNames('a.example', ['198.51.100.1']);
  assert.notEqual(identityOf(), before);
  enforcement.removeNames([{ name: 'a.example', address: '198.51.100.1' }]);
  assert.equal(identityOf(), before);
  close();
});

test('an address that the ipcache had no space for is allowed when its name resolves again', () => {
  const { fake, enforcement, isAllowed, close } = rig();
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  const set = fake.maps.ipcache.set.bind(fake.maps.ipcache);
  fake.maps.ipcache.set = () => {
    throw new Error('no space');
  };
  assert.throws(() => enforcement.addNames('a.example', ['198.51.100.1']));
  fake.maps.ipcache.set = set;
  enforcement.addNames('a.example', ['198.51.100.1']);
  assert.equal(isAllowed('198.51.100.1'), true);
  close();
});

test('addresses of names leave space in the ipcache for networks and hosts', () => {
  const { fake, enforcement, isAllowed, close } = rig();
  const map = fake.raw('weir_ipcache');
  map.maxEntries = 160;
  enforcement.commit();
  enforcement.addIdentity(CONTAINER, []);
  enforcement.apply(rulesOf('*.example'));
  const add = (host: number): void => enforcement.addNames('a.example', [`198.51.100.${host}`]);
  const space = 150 - map.size;
  for (let host = 1; host <= space; host++) add(host);
  assert.throws(() => add(space + 1), { code: 'MAP_FULL' });
  assert.deepEqual(
    [space, space + 1].map((host) => isAllowed(`198.51.100.${host}`)),
    [true, false],
  );
  enforcement.addNames('b.example', ['198.51.100.1']);
  close();
});

test('after a restart, only names that are still known are allowed', () => {
  const first = rig();
  first.enforcement.commit();
  first.enforcement.addIdentity(CONTAINER, []);
  first.enforcement.apply(rulesOf('*.example'));
  first.enforcement.addNames('a.example', ['198.51.100.1', '198.51.100.2']);
  first.close();
  const { enforcement, isAllowed, close } = rig(undefined, first.fake);
  enforcement.apply(rulesOf('*.example'));
  enforcement.addIdentity(CONTAINER, []);
  enforcement.addNames('a.example', ['198.51.100.1']);
  enforcement.commit();
  assert.deepEqual(['198.51.100.1', '198.51.100.2'].map(isAllowed), [true, false]);
  close();
});

test('after a restart, addresses keep their identity only if the rules still treat all of them alike', () => {
  const names = ['a.example', 'a.test', 'b.test'];
  const start = (rules: Rule[], fake = fakeMaps()) => {
    const { enforcement, close } = rig(undefined, fake);
    enforcement.apply(rules);
    enforcement.addIdentity(CONTAINER, []);
    for (const [at, name] of names.entries()) enforcement.addNames(name, [`198.51.100.${at}`]);
    enforcement.commit();
    close();
    const ipcache = new Ipcache(fake.maps.ipcache);
    return { fake, identities: names.map((_, at) => ipcache.identityOf(`198.51.100.${at}`)) };
  };
  const first = start(rulesOf('*.example', '*.test'));
  assert.deepEqual(start(rulesOf('*.example', '*.test'), first.fake).identities, first.identities);
  const { identities } = start(rulesOf('*.example', 'a.test'), first.fake);
  assert.deepEqual(
    identities.map((identity) => first.identities.includes(identity)),
    [true, false, false],
  );
});
