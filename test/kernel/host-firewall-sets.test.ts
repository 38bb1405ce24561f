/** Large address sets of the host firewall, which the agent writes and compares in parts. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { countTurns } from '../../base/core/turns.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { NftTable, readChains, readCounters } from '../../base/kernel/index.ts';
import { entriesOf } from '../../features/block/host.test-support.ts';
import { FirewallTable } from '../../features/firewall/index.ts';
import { ruleOf } from '../../features/firewall/firewall.test-support.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import type { Packet } from '../support/packet.ts';
import {
  far,
  firewall,
  HOST2,
  nft,
  open,
  passing,
  setList,
  SETS,
  STRANGER,
  tables,
  tcp,
  useFirewall,
  withGuard,
} from './firewall-rig.ts';
import { sendFrom } from './probe.ts';

enterOwnNamespace();

/** Returns a set that takes several transactions. */
function largeSet(member: string): ReturnType<typeof entriesOf> {
  return entriesOf(member, ...Array.from({ length: 6_000 }, (_, at) => `10.0.${at >> 7}.${(at & 127) * 2}`));
}

/** Returns the names of the sets with addresses of IPv4 in all tables. */
const kernelSets = (): string[] =>
  execFileSync('nft', ['-t', 'list sets'], { encoding: 'utf8' }).match(/set-\S+-ipv4-\S+/g) ?? [];

describe('a host firewall with a large set', () => {
  useFirewall();

  test('gets a large set in many turns while the former rules hold, and then switches without writing it', async () => {
    const packets = (): Packet[] => [tcp(STRANGER, 80), tcp(HOST2, 80)];
    // The first write finds out whether the kernel supports a guard.
    const copies = (): number => withGuard().length;
    const generation = (): number => {
      const table = new NftTable({ family: 'inet', table: 'none' });
      using _ = { [Symbol.dispose]: () => table.close() };
      return table.generation();
    };
    const switchAfter = async (prepare: () => Promise<void>, change: () => void): Promise<void> => {
      const { turns } = await countTurns(prepare);
      const before = generation();
      change();
      assert.deepEqual([turns >= 3 * copies(), generation() - before], [true, copies()]);
    };
    SETS.set('large', largeSet(STRANGER));
    await switchAfter(
      () => firewall.prepareRules([ruleOf('@large:80')]),
      () => setList('@large:80'),
    );
    assert.deepEqual(await passing(packets()), [true, false]);
    const next = largeSet(HOST2);
    await switchAfter(
      async () => {
        const prepared = firewall.prepareSet('large', next);
        for (let turn = 0; turn < 3; turn++) await nextTurn();
        firewall.repair();
        const arrived = sendFrom(far, packets());
        await prepared;
        assert.deepEqual(arrived(), [true, false]);
      },
      () => {
        SETS.set('large', next);
        firewall.followSets();
      },
    );
    assert.deepEqual([await passing(packets()), kernelSets().length], [[false, true], copies()]);
  });

  test('does not use a set that another program has changed while it was written', async () => {
    SETS.set('large', largeSet(HOST2));
    for (const turns of [4, 10]) {
      const prepared = firewall.prepareRules([ruleOf('@large:80')]);
      for (let turn = 0; turn < turns; turn++) await nextTurn();
      const name = kernelSets().find((each) => !each.endsWith('incomplete'));
      nft(`add element inet weir-firewall ${name} { ${STRANGER} }`);
      firewall.repair();
      await prepared;
      setList('@large:80');
      assert.deepEqual(await passing([tcp(STRANGER, 80), tcp(HOST2, 80)]), [false, true]);
      firewall.apply([], () => {});
      await eventually(() => assert.deepEqual(tables(), []));
    }
  });

  test('after a restart keeps the former guard until a large set is written and compared in many turns', async (context) => {
    const guards = (): string[] => [
      ...new Set(readChains().flatMap(({ table }) => (table.startsWith('weir-firewall-') ? table : []))),
    ];
    SETS.set('large', largeSet(HOST2));
    setList('@large:80');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    const [former] = guards();
    await firewall.save();
    await firewall.close();
    nft(`add element inet weir-firewall ${kernelSets()[0]} { ${STRANGER} }`);
    const hasStranger = (): boolean => nft('list table inet weir-firewall').includes(STRANGER);
    // An agent that ends before it has finished leaves no more than one unfinished guard.
    await open().close();
    open();
    const committed = firewall.commit();
    assert.deepEqual([guards().length, guards().includes(former!), hasStranger()], [2, true, true]);
    const arrived = sendFrom(far, [tcp(STRANGER, 80), tcp(HOST2, 80)]);
    // This waits without a turn of the event loop, in which the new guard could replace the former one.
    const deadline = performance.now() + 60_000;
    while (firewall.counters()?.dropped.packets === 0)
      assert.ok(performance.now() < deadline, 'no drop is counted');
    await committed;
    await eventually(() =>
      assert.deepEqual([guards().length, guards().includes(former!), hasStranger()], [1, false, false]),
    );
    assert.deepEqual(arrived(), [false, true]);
    nft('delete table inet weir-firewall');
    const withoutTable = sendFrom(far, [tcp(STRANGER, 80), tcp(HOST2, 80)]);
    await eventually(() => assert.deepEqual(withoutTable(), [false, true]));
  });

  test('writes a large set that another program has changed in many turns, while the guard enforces the rules', async (context) => {
    SETS.set('large', largeSet(HOST2));
    setList('@large:80');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    const [set, saved] = [`inet weir-firewall ${kernelSets()[0]}`, nft('list table inet weir-firewall')];
    const deletion = 'delete table inet weir-firewall';
    const hasRules = (): boolean => readCounters({ family: 'inet', table: 'weir-firewall' }).size > 0;
    const changes = [
      `add element ${set} { ${STRANGER} }`,
      `flush set ${set}`,
      deletion,
      `${deletion}\n${saved}`,
    ];
    for (const script of changes) {
      firewall.repair(); // as the agent does after its own writes, which have filled the socket with notifications
      nft(script);
      firewall.repair();
      assert.equal(hasRules(), false, script.slice(0, 40));
      const arrived = sendFrom(far, [tcp(STRANGER, 80), tcp(HOST2, 80)]);
      await eventually(() => assert.deepEqual([hasRules(), arrived()], [true, [false, true]]));
      assert.equal(nft('list table inet weir-firewall'), saved);
    }

    // A second deletion, as by a restart of nftables.service, does not make it write the rest at once.
    nft(deletion);
    firewall.restoreIfGone();
    for (let turn = 0; turn < 2; turn++) await nextTurn();
    nft(deletion);
    for (let turn = 0; turn < 2; turn++) await nextTurn();
    assert.equal(hasRules(), false);
    await firewall.save();
    await firewall.close();
    assert.equal(nft('list table inet weir-firewall'), saved, 'an agent that stops leaves a whole table');
    await open().commit();
  });

  test('writes a large set at once if no guard is in force, as at the boot', async () => {
    SETS.set('large', largeSet(HOST2));
    setList('@large:80');
    await firewall.save();
    await firewall.close();
    new FirewallTable().write(undefined);
    open();
    assert.deepEqual(await passing([tcp(STRANGER, 80), tcp(HOST2, 80)]), [false, true]);
    await firewall.commit();
  });

  test('applies other rules at once while the guard of the former process is still in force', async () => {
    SETS.set('large', largeSet(HOST2));
    setList('@large:80');
    await firewall.save();
    await firewall.close();
    const committed = open().commit();
    setList('@large:81');
    const arrived = sendFrom(far, [tcp(HOST2, 80), tcp(HOST2, 81)]);
    assert.deepEqual(tables(), withGuard());
    await committed;
    await eventually(() => assert.deepEqual(arrived(), [false, true]));
  });

  test('leaves nothing of a set whose change does not follow, or whose agent stops', async () => {
    SETS.set('large', largeSet(HOST2));
    await firewall.prepareRules([ruleOf('@large:80')]);
    await eventually(() => assert.deepEqual([tables(), kernelSets()], [[], []]));
    const prepared = firewall.prepareRules([ruleOf('@large:80')]);
    await nextTurn();
    await Promise.all([firewall.close(), prepared]);
    assert.deepEqual([tables(), kernelSets()], [[], []]);
    await open().commit();
  });
});
