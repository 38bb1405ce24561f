import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { lookUpName } from './name-key.ts';
import { NameMap } from './name-map.ts';
import type { ServiceName } from './name-map.ts';

const WEB = { name: 'web.weir', group: 3, addresses: ['10.210.0.9', 'fd00::9'] };
const SHORT = { ...WEB, name: 'web' };
const DB = { name: 'db.weir', group: 3, addresses: ['fd00::8'] };

function setup() {
  const { maps, raw } = fakeMaps();
  const writes: string[] = [];
  raw('weir_name').onWrite = (what, count) => void writes.push(`${what} ${count}`);
  /** Without the entry for the root, which each network group with names has. */
  const entries = (): string[] =>
    [...maps.name.entries()]
      .filter(([key]) => key.name !== '')
      .map(([key, { ip4, ip6 }]) => `${key.group} ${key.name} ${ip4} ${ip6}`)
      .toSorted();
  const lookUp = (name: string, groups: number[]) => lookUpName(maps.name, name, { groups });
  return { lookUp, map: maps.name, raw: raw('weir_name'), names: new NameMap(maps.name), writes, entries };
}

test('writes names in the format of DNS messages, with an unspecified address for a missing family', () => {
  const { names, entries, raw } = setup();
  names.set([WEB, DB]);
  assert.deepEqual(entries(), ['3 \x02db\x04weir 0.0.0.0 fd00::8', '3 \x03web\x04weir 10.210.0.9 fd00::9']);
  const keys = [...raw.keys()].map((key) => key.toString('hex'));
  assert.ok(keys.includes('0300037765620477656972'.padEnd(144, '0')), keys.join());
});

test('writes only differences', () => {
  const { names, writes, entries } = setup();
  names.set([WEB, SHORT, DB]);
  names.set([DB, WEB, SHORT]);
  assert.deepEqual(writes, ['set 4']);
  names.set([{ ...WEB, addresses: ['10.210.0.10'] }, SHORT]);
  assert.deepEqual(writes, ['set 4', 'delete 1', 'set 1']);
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.10 ::', '3 \x03web 10.210.0.9 fd00::9']);
});

test('the first call deletes names of an earlier process', () => {
  const { map, names, writes, entries } = setup();
  names.set([WEB, DB]);
  writes.length = 0;
  new NameMap(map).set([WEB]);
  assert.deepEqual(writes, ['delete 1']);
  assert.equal(entries().length, 1);
});

test('the same name can have another address in another network group', () => {
  const { names, entries } = setup();
  names.set([WEB, { ...WEB, group: 4, addresses: ['10.211.0.9'] }]);
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.9 fd00::9', '4 \x03web\x04weir 10.211.0.9 ::']);
});

test('of two services with the same name in a network group, the first one counts', () => {
  const { names, entries } = setup();
  names.set([WEB, { ...WEB, addresses: ['10.211.0.9'] }]);
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.9 fd00::9']);
});

test('writes all differences again after a full map', () => {
  const { names, raw, entries } = setup();
  raw.maxEntries = 1;
  assert.throws(() => names.set([WEB, DB]), /full/);
  raw.maxEntries = 3;
  names.set([WEB, DB]);
  assert.equal(entries().length, 2);
});

test('accepts the longest label below "weir" and refuses invalid names', () => {
  const { names, entries } = setup();
  const named = (name: string): ServiceName[] => [{ ...WEB, name }];
  names.set(named(`${'a'.repeat(63)}.weir`));
  assert.equal(entries().length, 1);
  for (const name of ['', 'web.', 'Web', 'a'.repeat(64), `a.${'b'.repeat(63)}.weir`])
    assert.throws(() => names.set(named(name)), { name: 'BugError' }, name);
});

test('a network group with names has an entry for the root, and only those', () => {
  const { map, names } = setup();
  const root = { group: 3, name: '' };
  names.set([WEB]);
  assert.deepEqual(map.get(root), { ip4: '0.0.0.0', ip6: '::' });
  names.set([{ ...WEB, group: 4 }]);
  assert.equal(map.get(root), undefined);
});

test('resolves names as the datapath does', () => {
  const { lookUp, names } = setup();
  names.set([WEB, SHORT, DB]);
  assert.deepEqual(lookUp('\x03web\x04weir', [2, 3]), ['10.210.0.9', 'fd00::9']);
  assert.deepEqual(lookUp('\x02db\x04weir', [3]), ['fd00::8']);
  assert.equal(lookUp('\x02db\x04weir', [2]), null);
  for (const name of ['', '\x04weir', '\x07example\x03org']) assert.equal(lookUp(name, [3]), undefined, name);
});

test('a label that only contains the bytes of ".weir" does not put a name below it', () => {
  const { lookUp, names } = setup();
  names.set([WEB]);
  for (const name of ['\x01a\x06b\x04weir', '\x06b\x04weir', '\x01a\x05\x04weir'])
    assert.equal(lookUp(name, [3]), undefined, name);
  assert.equal(lookUp('\x06b\x04weir\x04weir', [3]), null);
});

test('a container of another host gets and loses its name with one write, however many names there are', () => {
  const { names, writes, entries } = setup();
  names.set(Array.from({ length: 500 }, (_, number) => ({ ...WEB, name: `s${number}.weir` })));
  writes.length = 0;
  names.setContainer(SHORT);
  names.setContainer(SHORT);
  names.setContainer({ ...SHORT, addresses: ['10.210.0.10'] });
  assert.deepEqual(writes, ['set 1', 'set 1']);
  assert.ok(entries().includes('3 \x03web 10.210.0.10 ::'));
  names.setContainer({ ...SHORT, addresses: [] });
  assert.deepEqual(writes, ['set 1', 'set 1', 'delete 1']);
});

test('a service takes precedence over a container of another host with the same name', () => {
  const { names, entries } = setup();
  const container = { ...WEB, addresses: ['10.210.0.10'] };
  names.set([WEB]);
  names.setContainer(container);
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.9 fd00::9']);
  names.set([]);
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.10 ::']);
  names.set([WEB]);
  names.setContainer({ ...container, addresses: [] });
  assert.deepEqual(entries(), ['3 \x03web\x04weir 10.210.0.9 fd00::9']);
});

test('a name of an unreachable host exists without addresses', () => {
  const { lookUp, names } = setup();
  names.setContainer({ ...SHORT, addresses: [], isUnreachable: true });
  assert.deepEqual(lookUp('\x03web', [3]), []);
});

test('the agent has all addresses of NAME.NETWORK, also if the map has no room for the name', () => {
  const { names, entries } = setup();
  const addresses = ['10.210.0.10', '10.210.0.11'];
  const all = [...Array.from({ length: 8200 }, (_, i) => `c${i}.shop`), `${'a'.repeat(63)}.long-name`];
  for (const name of all) names.setContainer({ name, group: 3, addresses, isQualified: true });
  assert.equal(entries().length, 8192);
  for (const name of all) assert.deepEqual(names.replicasOf(name, 3), addresses);
  assert.equal(names.replicasOf('c0.shop', 4), undefined);
  names.setContainer({ name: 'c0.shop', group: 3, addresses: [], isQualified: true });
  assert.deepEqual([names.replicasOf('c0.shop', 3), entries().length], [undefined, 8191]);
});

test('a container of this host comes before those of others, and after a service', () => {
  const { lookUp, names } = setup();
  const resolve = (): unknown => lookUp('\x03web', [3]);
  names.setContainer({ name: 'web', group: 3, addresses: ['10.0.1.1'] });
  names.setLocal({ name: 'web', group: 3, addresses: ['10.0.0.1'] });
  assert.deepEqual(resolve(), ['10.0.0.1']);
  names.set([SHORT]);
  names.setLocal({ name: 'web', group: 3, addresses: ['10.0.0.2'] });
  assert.deepEqual(resolve(), SHORT.addresses);
  names.set([]);
  names.setContainer({ name: 'web', group: 3, addresses: [] });
  assert.deepEqual(resolve(), ['10.0.0.2']);
  names.setContainer({ name: 'web', group: 3, addresses: ['10.0.1.1'] });
  names.setLocal({ name: 'web', group: 3, addresses: [] });
  assert.deepEqual(resolve(), ['10.0.1.1']);
});

test('containers are also NAME.weir while their network group has local names', () => {
  const { lookUp, names, entries } = setup();
  names.setContainer({ name: 'far', group: 3, addresses: ['10.0.1.1'] });
  names.setLocal({ name: 'db', group: 3, addresses: ['10.0.0.1'] });
  names.setContainer({ name: 'late', group: 3, addresses: ['10.0.1.2'] });
  assert.deepEqual(
    ['\x02db', '\x03far', '\x04late'].flatMap((name) => lookUp(`${name}\x04weir`, [3])),
    ['10.0.0.1', '10.0.1.1', '10.0.1.2'],
  );
  names.setContainer({ name: 'late', group: 3, addresses: [] });
  names.setLocal({ name: 'db', group: 3, addresses: [] });
  assert.deepEqual(entries(), ['3 \x03far 10.0.1.1 ::']);
});

test('after a pause, names that are restored in any order are never deleted', () => {
  const { map, names, writes } = setup();
  const restore = (each: NameMap): void => {
    each.setContainer({ name: 'far', group: 3, addresses: ['10.0.1.1'] });
    each.setLocal({ name: 'db', group: 3, addresses: ['10.0.0.1'] });
    each.set([WEB]);
  };
  restore(names);
  writes.length = 0;
  const next = new NameMap(map);
  next.pause();
  restore(next);
  assert.deepEqual(writes, []);
});

test('the names of containers are not computed again while those of services stay the same', (t) => {
  const { names, entries } = setup();
  const read = t.mock.fn(() => ['10.210.1.2']);
  const container = {
    name: 'api',
    group: 3,
    get addresses(): string[] {
      return read();
    },
  };
  names.set([WEB]);
  names.setContainer(container);
  read.mock.resetCalls();
  names.set([{ ...WEB }]);
  assert.equal(read.mock.callCount(), 0);
  names.set([{ ...WEB, isOfPeer: true }, DB]);
  names.set([DB]);
  assert.deepEqual(entries(), ['3 \x02db\x04weir 0.0.0.0 fd00::8', '3 \x03api 10.210.1.2 ::']);
});

test('a network group loses its root after its last name, although the names of services stay the same', () => {
  const { names } = setup();
  names.set([WEB]);
  for (const addresses of [['10.211.0.2'], []]) names.setContainer({ name: 'api', group: 4, addresses });
  names.set([WEB]);
  assert.deepEqual([names.isUsedBy([3]), names.isUsedBy([4])], [true, false]);
});

test('a pause ends although the names of services stay the same', () => {
  const { names, entries } = setup();
  names.pause();
  names.setContainer({ name: 'api', group: 3, addresses: ['10.210.1.2'] });
  names.set([]);
  assert.deepEqual(entries(), ['3 \x03api 10.210.1.2 ::']);
});

test('announces each change of a name of other hosts or clusters, also one that writes nothing', () => {
  const { names, writes } = setup();
  names.set([]);
  const api = { name: 'api', group: 3, addresses: ['10.210.1.2'] };
  names.setContainer({ ...api, addresses: [...api.addresses, '10.210.1.3'] });
  const [announced, before] = [[] as string[], writes.length];
  names.onRemoteName.add((name) => void announced.push(name));
  names.setContainer(api);
  assert.equal(writes.length, before);
  names.setMesh({ ...api, name: 'api.us.weir', isOfPeer: true }, false);
  assert.deepEqual(announced, ['api', 'api.us.weir']);
});
