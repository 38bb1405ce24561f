import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Endpoint, Owner } from '../../network/datapath/index.ts';
import { LocalNames, type LocalNamesOptions } from './local-names.ts';

const POD = { lacksResolver: true, isPod: true } as const;

function setUp() {
  const [all, onChange] = [new Map<string, Endpoint>(), new Listeners<[Endpoint]>()];
  const network = { id: 'n', name: 'app' as string | undefined, group: 2 };
  const state = { visits: 0, hasAliases: true, pods: '', searching: '', names: new Map<string, string>() };
  const names = new LocalNames(
    sketchOf<LocalNamesOptions>({
      datapath: {
        endpoints: {
          onChange,
          list: () => ((state.visits += all.size), [...all.values()]),
          get: (key) => (state.visits++, all.get(key)),
        },
      },
      nameMap: {
        setPodGroups: (groups) => void (state.pods = groups.join()),
        setSearchGroups: (groups) => void (state.searching = groups.join()),
        setLocal: ({ name, addresses }) =>
          void (addresses.length > 0 ? state.names.set(name, addresses.join()) : state.names.delete(name)),
      },
      networks: { find: () => network, list: () => [network] },
      runtime: { aliasesOf: () => (state.hasAliases ? [] : undefined), searchDomainsOf: () => ['weir'] },
    }),
  );
  const start = (key: string, more: Partial<Owner> = {}): boolean => {
    const owner = { containerId: key, containerName: key, ...more };
    all.set(key, sketchOf<Endpoint>({ key, networkId: 'n', addresses: [`address of ${key}`], owner }));
    onChange.emit(all.get(key)!);
    return names.update();
  };
  const remove = (key: string): void => {
    const endpoint = all.get(key)!;
    all.delete(key);
    onChange.emit(endpoint);
    names.update();
  };
  return { names, network, state, start, remove, written: () => [...state.names.keys()].toSorted() };
}

for (const count of [100, 1000])
  for (const [kind, owner] of [
    ['container', {}],
    ['pod', POD],
  ] as const)
    test(`the names of one more ${kind} among ${count} need no look at the others`, () => {
      const { state, start } = setUp();
      for (let at = 0; at < count; at++) start(`old${at}`, owner);
      state.visits = 0;
      start('new', owner);
      assert.deepEqual(
        [state.visits, state.names.get('new')],
        [2, kind === 'pod' ? 'address of new' : undefined],
      );
    });

test("Docker's containers have names while a container of another runtime is on their network", () => {
  const { state, start, remove, written } = setUp();
  start('web');
  assert.deepEqual(written(), []);
  start('a', POD);
  start('b', { lacksResolver: true });
  assert.deepEqual(
    [written().join(), state.pods, state.searching],
    ['a,a.app,b,b.app,web,web.app', '2', '2'],
  );
  remove('a');
  assert.deepEqual([written().join(), state.pods, state.searching], ['b,b.app,web,web.app', '', '2']);
  remove('b');
  assert.deepEqual([written(), state.searching], [[], '']);
});

test('names follow when the name of the network or the aliases are known late', () => {
  const { names, network, state, start, written } = setUp();
  [network.name, state.hasAliases] = [undefined, false];
  assert.deepEqual([start('a', POD), written()], [false, []]);
  network.name = 'app';
  assert.deepEqual([names.update(), names.update(), written()], [true, true, ['a', 'a.app']]);
  state.hasAliases = true;
  assert.equal(names.update(), false);
});
