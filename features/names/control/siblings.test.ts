import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ERRNO, MapFullError } from '../../../base/kernel/index.ts';
import type { SiblingMaps } from '../../../bpf/index.ts';
import type { Owner } from '../../../network/datapath/index.ts';
import { ResolverItems } from './items.ts';
import { attachedOf, type SiblingClient, Siblings } from './siblings.ts';

function memoryMap<Key, Value>() {
  const stored = new Map<string, [Key, Value]>();
  const map = {
    error: undefined as Error | undefined,
    entries: () => [...stored.values()],
    deleteAll: (keys: Key[]) => keys.map((key) => stored.delete(JSON.stringify(key))),
    setAll: (entries: [Key, Value][]) => {
      if (map.error !== undefined) throw map.error;
      for (const entry of entries) stored.set(JSON.stringify(entry[0]), entry);
    },
  };
  return map;
}

/** Each container is on the networks in its ID, such as "front back". `passed` lists the names that its filters leave to Docker. */
function open() {
  const networks: Record<string, string[]> = { front: ['web', 'api'], back: ['db', 'api'] };
  const maps = {
    names: memoryMap<{ group: number; name: string }, number>(),
    clients: memoryMap<number, { lists: number[] }>(),
  };
  const [items, opened] = [new ResolverItems(false), { count: 0 }];
  const options: ConstructorParameters<typeof Siblings>[0] = {
    items,
    attached: () => new Map(),
    maps: () => (opened.count++, maps as unknown as SiblingMaps),
    files: {
      knowsAllNames: () => true,
      siblingsOf: (id) => ({
        networks: new Map(id.split(' ').map((each) => [each, new Set(networks[each])])),
        links: id === 'back' ? ['link'] : [],
      }),
    },
  };
  const siblings = new Siblings(options);
  const serve = (id: number, containerId: string, change: Partial<SiblingClient> = {}): void => {
    siblings.clients.set(id, {
      address: `10.0.0.${id}`,
      containerId,
      groups: [],
      denials: [],
      isWaiting: false,
      ...change,
    });
    siblings.update();
  };
  const passed = (id: number): string => {
    const { lists = [] } = new Map(maps.clients.entries()).get(id) ?? {};
    const names = maps.names
      .entries()
      .flatMap(([{ group, name }]) => (lists.includes(group) ? name.slice(1) : []));
    return [...new Set(names)].toSorted().join();
  };
  return { siblings, options, networks, maps, items, opened, serve, passed };
}

test('the filters of a container pass the names on its own networks and its links, and follow changes', () => {
  const { siblings, networks, items, serve, passed } = open();
  serve(1, 'front');
  serve(2, 'back');
  serve(3, 'front back');
  assert.deepEqual([1, 2, 3].map(passed), ['api,web', 'api,db,link', 'api,db,web']);
  assert.deepEqual(items.get('siblings', '10.0.0.2'), {
    networks: ['back'],
    links: ['link'],
    isPartial: false,
  });
  networks['front'] = ['shop'];
  siblings.update();
  assert.deepEqual([passed(1), items.get('names', 'front')], ['shop', new Set(['shop'])]);
});

test('a denied name goes to the resolver, and only for the container that denies it', () => {
  const { serve, passed, items } = open();
  serve(1, 'back');
  serve(2, 'back');
  serve(2, 'back', {
    denials: [
      { selector: 'db', rule: 1, of: 'name' },
      { selector: 'link', rule: 2, of: 'address' },
    ],
  });
  assert.deepEqual(
    [passed(1), passed(2), items.get('names', 'back')?.has('db')],
    ['api,db,link', 'api', true],
  );
});

test('no name is passed while a container waits for its labels', () => {
  const { serve, passed } = open();
  serve(1, 'front');
  serve(2, 'front', { isWaiting: true });
  assert.equal(passed(2), '');
  serve(2, 'front');
  assert.equal(passed(2), 'api,web');
});

test('the maps are opened only for a change, and nothing remains of the last container', () => {
  const { siblings, serve, maps, items, opened } = open();
  siblings.update();
  assert.equal(opened.count, 0);
  serve(1, 'front');
  siblings.update();
  assert.equal(opened.count, 1);
  siblings.clients.clear();
  siblings.update();
  assert.deepEqual([maps.names.entries(), maps.clients.entries()], [[], []]);
  assert.deepEqual([items.get('names', 'front'), items.get('siblings', '10.0.0.1')], [undefined, undefined]);
});

test('a list keeps its number after a restart of the agent with other containers', () => {
  const { siblings, options, serve, maps } = open();
  serve(1, 'back');
  serve(2, 'front');
  const [before, next] = [maps.clients.entries().slice(1), new Siblings(options)];
  next.clients.set(2, siblings.clients.get(2)!);
  next.update();
  assert.deepEqual(maps.clients.entries(), before);
});

test('names on more than eight networks, and those that the map cannot hold, are left to the resolver', () => {
  const { networks, serve, passed } = open();
  const all = Array.from({ length: 9 }, (_, at) => `n${at}`);
  for (const name of all) networks[name] = [name, 'x'.repeat(64)];
  serve(1, all.join(' '));
  assert.equal(passed(1), all.slice(0, 8).join());
});

test('a full map of names is no error, and another failure is retried', () => {
  const { siblings, serve, maps, passed } = open();
  maps.names.error = new MapFullError('weir_sibling', 100, ERRNO.ENOSPC);
  serve(1, 'front');
  maps.names.error = new Error('no memory');
  assert.throws(() => serve(2, 'back'), /no memory/);
  maps.names.error = undefined;
  siblings.update();
  assert.deepEqual([1, 2].map(passed), ['api,web', 'api,db,link']);
});

test('a container is attached to the networks of all its endpoints', () => {
  const owner = { containerId: 'web' } as Owner;
  const endpoints = [
    { owner, networkId: 'front' },
    { networkId: 'other' },
    { owner },
    { owner, networkId: 'back' },
  ];
  assert.deepEqual(attachedOf(endpoints), new Map([['web', ['front', 'back']]]));
});
