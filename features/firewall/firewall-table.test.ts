/** The order in which the table, its guard and their large sets are written, with stand-ins for the kernel's tables. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { type Chain, HeldTable, type NftSet, NftTable, type TableContent } from '../../base/kernel/index.ts';
// past the index: no request may reach the kernel, and its lists come through this socket.
import { NetlinkSocket } from '../../base/kernel/netlink/socket.ts';
import { compileHostPolicy } from '../../policy/index.ts';
import { FirewallTable } from './firewall-table.ts';
import { MASQUERADE_PORTS, ruleOf } from './firewall.test-support.ts';
import { savedContent } from './saved-firewall.ts';
import type { FirewallContent } from './table-content.ts';

const setOf = (name: string, length: number): NftSet => ({
  ...{ name, key: [] },
  bounds: () => Array.from({ length }, () => ({ key: Buffer.alloc(4), isEnd: false })),
});
const [SMALL, A, B] = [setOf('small', 2), setOf('a', 5_000), setOf('b', 5_000)];

function contentOf(
  sets: NftSet[],
  mode: 'enforce' | 'audit' = 'enforce',
  list = 'world:80',
): FirewallContent {
  const { rules } = compileHostPolicy([ruleOf(list)], { name: 'one', labels: [] });
  const saved = {
    ...{ mode, rules, name: 'one', clusterHosts: [], ownBridges: [], storePorts: [] },
    ...{ ownPorts: { cluster: [], world: [] }, masqueradePorts: MASQUERADE_PORTS },
  };
  const content = savedContent(saved, () => undefined)!;
  return { ...content, sets: [...content.sets, ...sets] };
}

const chainIn = (table: string, change: Partial<Chain> = {}): Chain =>
  sketchOf<Chain>({ family: 'inet', table, ...change });
const GUARD = chainIn('weir-firewall-7 ', { hook: 'input' });
const UNFINISHED = chainIn('weir-firewall-8 ');

/** Describes a content as `rules` or `no rules`, followed by its staged sets. */
function describe(content: TableContent | undefined): string {
  if (content === undefined) return 'nothing';
  return [content.chains.length > 1 ? 'rules' : 'no rules', ...(content.staged ?? [])].join(' ');
}

/** Each set takes one part. `take` returns the steps since its last call. */
function openTable({ mock }: TestContext) {
  const steps: string[] = [];
  const kernel = {
    doubtful: [] as NftSet[],
    postponed: 0,
    hasNewSets: false,
    replaced: [] as string[],
    lists: 0,
  };
  const parts = new Set<string>();
  const partOf =
    (table: string) =>
    (set: NftSet): boolean => {
      const step = `${table} part ${set.name}`;
      return !parts.has(step) && steps.push(step) > 0 && parts.add(step).size > 0;
    };
  mock.method(NetlinkSocket.prototype, 'dump', () => []);
  mock.method(NetlinkSocket.prototype, 'dumpInParts', () => (kernel.lists++, []));
  mock.method(NetlinkSocket.prototype, 'transact', () => steps.push('delete table'));
  const own = NftTable.prototype;
  mock.method(own, 'repair', (content: TableContent) => steps.push(`table: ${describe(content)}`));
  mock.method(own, 'doubtful', (sets: NftSet[]) => sets.filter((set) => kernel.doubtful.includes(set)));
  mock.method(own, 'postponeComparisons', (sets: NftSet[]) => (kernel.postponed = sets.length));
  mock.getter(own, 'hasPostponed', () => kernel.postponed > 0);
  mock.method(
    own,
    'comparePart',
    () => kernel.postponed > 0 && kernel.postponed-- > 0 && steps.push('compare') > 0,
  );
  mock.method(own, 'takeNewDynamicSet', () => kernel.hasNewSets);
  mock.method(own, 'writePart', partOf('table'));
  mock.method(HeldTable.prototype, 'writePart', partOf('guard'));
  mock.method(HeldTable.prototype, 'write', (content: TableContent | undefined, chains: Chain[]) => {
    steps.push(`guard: ${describe(content)}`);
    kernel.replaced = chains.map(({ table }) => table);
  });
  const remember = mock.method(own, 'remember', () => true);
  const expectDeletion = mock.method(own, 'expectDeletion', () => {});
  const table = new FirewallTable();
  const take = (): string => steps.splice(0).join(', ');
  const write = (content: FirewallContent | undefined, ...chains: Chain[]): string => {
    table.write(content, chains);
    return take();
  };
  /** Returns the steps of all parts, each of which has one. */
  const runParts = (part: () => boolean): string => {
    for (let count = 1; part(); count++) assert.equal(steps.length, count);
    return take();
  };
  return { table, kernel, write, runParts, remember, expectDeletion };
}

test('rules that drop have a guard, and rules in audit mode have none', (context) => {
  const { table, write, expectDeletion } = openTable(context);
  assert.equal(write(contentOf([SMALL])), 'table: rules, guard: rules');
  assert.equal(write(contentOf([SMALL], 'audit')), 'table: rules, guard: nothing');
  assert.deepEqual([table.isBehind, table.isRebuilding, expectDeletion.mock.callCount()], [false, false, 0]);
});

test('a removal deletes only a table that exists, and releases the handles', (context) => {
  const { write, expectDeletion } = openTable(context);
  const closes = [NftTable, HeldTable].map(({ prototype }) => context.mock.method(prototype, 'close'));
  const others = [chainIn('filter'), chainIn('weir-firewall', { family: 'ip' })];
  write(contentOf([]));
  assert.equal(write(undefined, ...others), 'guard: nothing');
  assert.deepEqual(
    [...closes, expectDeletion].map(({ mock }) => mock.callCount()),
    [1, 1, 1],
  );
  assert.equal(write(undefined, ...others, chainIn('weir-firewall')), 'delete table, guard: nothing');
});

test('the sets of a future content are kept by each write, and are filled one part at a time', (context) => {
  const { table, write, runParts } = openTable(context);
  assert.deepEqual([table.stage(contentOf([])), table.stage(contentOf([A, B]))], [false, true]);
  assert.equal(write(undefined), 'table: no rules a b, guard: no rules a b');
  assert.equal(write(contentOf([])), 'table: rules a b, guard: rules a b');
  assert.equal(
    runParts(() => table.writePart()),
    'table part a, table part b, guard part a, guard part b',
  );
  table.stage(contentOf([A], 'audit'));
  assert.equal(write(contentOf([])), 'table: rules a, guard: rules');
});

test("after a restart, the former guard stays until the new one has its large sets, and the table's are compared", (context) => {
  const { table, kernel, write, runParts } = openTable(context);
  const content = contentOf([SMALL, A, B]);
  table.resume(content);
  assert.equal(write(content, GUARD, UNFINISHED), 'table: rules, guard: no rules a b');
  assert.deepEqual([kernel.replaced, table.isBehind], [[UNFINISHED.table], true]);
  assert.equal(
    runParts(() => table.catchUp()),
    'guard part a, guard part b, compare, compare',
  );
  assert.deepEqual([table.isBehind, write(content, GUARD)], [false, 'table: rules, guard: rules']);
  assert.deepEqual(kernel.replaced, [GUARD.table]);
});

test('a restart leaves only comparisons in audit mode, and no work without large sets', (context) => {
  const { table, write, runParts } = openTable(context);
  table.resume(contentOf([SMALL]));
  assert.deepEqual([table.isBehind, write(contentOf([SMALL]), GUARD)], [false, 'table: rules, guard: rules']);
  const audited = contentOf([A], 'audit');
  table.resume(audited);
  assert.deepEqual([write(audited), table.isBehind], ['table: rules, guard: nothing', true]);
  assert.equal(
    runParts(() => table.catchUp()),
    'compare',
  );
});

test('other rules replace the former guard at once, and so does a write after the postponed work is given up', (context) => {
  const { table, kernel, write } = openTable(context);
  table.resume(contentOf([A]));
  kernel.postponed = 0;
  assert.equal(table.isBehind, true);
  assert.equal(write(contentOf([A], 'enforce', 'world:25'), GUARD), 'table: rules, guard: rules');
  table.resume(contentOf([A]));
  table.resume(undefined);
  assert.deepEqual([table.isBehind, write(contentOf([A]), GUARD)], [false, 'table: rules, guard: rules']);
});

test('behind a guard, a damaged large set is written anew in parts while the table has no rules', (context) => {
  const { table, kernel, write, runParts, expectDeletion } = openTable(context);
  const content = contentOf([SMALL, A, B]);
  write(content, GUARD);
  kernel.doubtful = [A];
  assert.equal(write(content, GUARD), 'table: no rules b, guard: rules');
  assert.deepEqual([table.isRebuilding, table.isBehind, expectDeletion.mock.callCount()], [true, true, 1]);
  assert.equal(table.exists(), true);
  assert.equal(write(content, GUARD), 'table: no rules a b, guard: rules');
  assert.equal(
    runParts(() => table.catchUp()),
    'table part a, table part b',
  );
  kernel.doubtful = [];
  assert.deepEqual([write(content, GUARD), table.exists()], ['table: rules, guard: rules', false]);
});

test('the table loses its rules only if it drops nothing, or a guard is in force', (context) => {
  const { table, kernel, write } = openTable(context);
  const isRebuilt = (content: FirewallContent, ...chains: Chain[]): boolean => {
    kernel.doubtful = [];
    table.resume(undefined);
    write(content);
    kernel.doubtful = [A, B, SMALL];
    write(content, ...chains);
    return table.isRebuilding;
  };
  assert.equal(isRebuilt(contentOf([A]), UNFINISHED, chainIn('filter', { hook: 'input' })), false);
  assert.equal(isRebuilt(contentOf([SMALL]), GUARD), false);
  assert.equal(isRebuilt(contentOf([A], 'audit')), true);
  assert.deepEqual([write(undefined, GUARD), table.isRebuilding], ['guard: nothing', false]);
});

test('all damaged sets are written anew, and a set that is new in the rules starts no rebuild', (context) => {
  const { kernel, write } = openTable(context);
  kernel.doubtful = [A, B];
  assert.equal(write(contentOf([A, B]), GUARD), 'table: rules, guard: rules');
  assert.equal(write(contentOf([A, B]), GUARD), 'table: no rules, guard: rules');
});

test('only new sets of UDP clients are filled from conntrack, and again from the start after a failure', (context) => {
  const { table, kernel, write, remember } = openTable(context);
  write(contentOf([]));
  assert.equal(kernel.lists, 0);
  kernel.hasNewSets = true;
  remember.mock.mockImplementationOnce(() => assert.fail('no memory'));
  assert.throws(() => write(contentOf([])), /no memory/);
  assert.deepEqual([table.isRecalling, table.isBehind], [true, true]);
  remember.mock.resetCalls();
  assert.deepEqual([table.catchUp(), table.isRecalling, remember.mock.callCount()], [false, false, 2]);
});
