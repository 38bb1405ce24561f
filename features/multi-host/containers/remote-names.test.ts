import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { silentLog } from '../../../base/core/index.ts';
import type { NameMap } from '../../../network/datapath/index.ts';
import type { SharedContainer } from './shared-container.ts';
import { RemoteNames } from './remote-containers.ts';

const GROUPS = new Map([['shop', 7]]);

function container(name: string, service?: string): SharedContainer {
  const labels = service === undefined ? [] : [`container:com.docker.compose.service=${service}`];
  return { name, network: 'shop', identity: 300, labels, host: '192.0.2.1' };
}

function open() {
  const map = new Map<string, string>();
  const qualified = new Map<string, string>();
  const setContainer: NameMap['setContainer'] = ({ name, group, addresses, isUnreachable, isQualified }) => {
    const to = isQualified === true ? qualified : map;
    if (addresses.length === 0 && isUnreachable !== true) to.delete(`${group} ${name}`);
    else to.set(`${group} ${name}`, addresses.join());
  };
  const absent = new Set<string>();
  return {
    map,
    qualified,
    absent,
    names: new RemoteNames({ nameMap: { setContainer }, log: silentLog }, (address) => absent.has(address)),
  };
}

test('containers have their own name and that of their Compose service, in lower case', () => {
  const { map, names } = open();
  names.set('10.0.0.2', container('Shop-web-1', 'web'), GROUPS);
  names.set('10.0.0.3', container('shop-web-2', 'web'), GROUPS);
  names.set('10.0.0.4', container('web', 'web'), GROUPS);
  assert.deepEqual(Object.fromEntries(map), {
    '7 shop-web-1': '10.0.0.2',
    '7 shop-web-2': '10.0.0.3',
    '7 web': '10.0.0.2,10.0.0.3,10.0.0.4',
  });
});

test('a container has its short ID as a name, and a pod has none', () => {
  const { map, qualified, names } = open();
  names.set('10.0.0.2', { ...container('web'), id: '0123456789ab' }, GROUPS);
  names.set('10.0.0.3', { ...container('default/pod'), id: 'ba9876543210' }, GROUPS);
  assert.deepEqual(Object.fromEntries(map), { '7 web': '10.0.0.2', '7 0123456789ab': '10.0.0.2' });
  assert.equal(qualified.get('7 0123456789ab.shop'), '10.0.0.2');
});

test('names follow their containers', () => {
  const { map, names } = open();
  names.set('10.0.0.2', container('old', 'web'), GROUPS);
  names.set('10.0.0.3', container('other', 'web'), GROUPS);
  names.set('10.0.0.2', container('new'), GROUPS);
  assert.deepEqual(Object.fromEntries(map), {
    '7 web': '10.0.0.3',
    '7 other': '10.0.0.3',
    '7 new': '10.0.0.2',
  });
  names.set('10.0.0.2', undefined, GROUPS);
  names.set('10.0.0.3', container('other', 'web'), new Map([['shop', 8]]));
  assert.deepEqual(Object.fromEntries(map), { '8 web': '10.0.0.3', '8 other': '10.0.0.3' });
  names.set('10.0.0.3', container('other', 'web'), new Map());
  assert.equal(map.size, 0);
});

test('each name also exists as NAME.NETWORK', () => {
  const { qualified, names } = open();
  names.set('10.0.0.2', { ...container('web-1'), aliases: ['web'] }, GROUPS);
  names.set('10.0.0.3', container('web'), GROUPS);
  assert.deepEqual(Object.fromEntries(qualified), {
    '7 web-1.shop': '10.0.0.2',
    '7 web.shop': '10.0.0.2,10.0.0.3',
  });
  for (const address of ['10.0.0.2', '10.0.0.3']) names.set(address, undefined, GROUPS);
  assert.equal(qualified.size, 0);
});

test('a container with the label of a Compose service but without its alias does not have its name', () => {
  const { map, names } = open();
  names.set('10.0.0.2', { ...container('shop-web-run-1', 'web'), aliases: [] }, GROUPS);
  assert.deepEqual([...map.keys()], ['7 shop-web-run-1']);
});

test('addresses of an unreachable host are left out, and its names exist without them', () => {
  const { map, absent, names } = open();
  names.set('10.0.0.2', container('db-1', 'db'), GROUPS);
  names.set('10.0.0.3', container('db-2', 'db'), GROUPS);
  absent.add('10.0.0.2');
  names.reorder();
  assert.deepEqual(Object.fromEntries(map), { '7 db': '10.0.0.3', '7 db-1': '', '7 db-2': '10.0.0.3' });
  absent.clear();
  names.reorder();
  assert.deepEqual([map.get('7 db'), map.get('7 db-1')], ['10.0.0.2,10.0.0.3', '10.0.0.2']);
});

test('hundreds of names follow their unreachable hosts in the background', async () => {
  const { map, absent, names } = open();
  for (let number = 0; number < 300; number++) {
    names.set(`10.0.1.${number}`, container(`db-${number}`), GROUPS);
    absent.add(`10.0.1.${number}`);
  }
  names.reorder();
  assert.equal(map.get('7 db-299'), '10.0.1.299');
  while (map.get('7 db-299') !== '') await nextTurn();
  assert.deepEqual(new Set(map.values()), new Set(['']));
});
