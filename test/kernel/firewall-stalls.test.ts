/** What keeps the event loop free while the host firewall writes or loses a large set. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { eventually } from '../../base/core/wait.test-support.ts';
import { isClosingPostponed, NftTable, nft as expressions } from '../../base/kernel/index.ts';
import type { NftSet } from '../../base/kernel/index.ts';
import { entriesOf } from '../../features/block/host.test-support.ts';
import { ruleOf } from '../../features/firewall/firewall.test-support.ts';
import { FirewallTable } from '../../features/firewall/index.ts';
// past the index: only `HostRouting` uses `OwnTables`.
import { OwnTables } from '../../network/datapath/stack/own-tables.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { firewall, nft, setList, SETS, useFirewall } from './firewall-rig.ts';

enterOwnNamespace();

const ADDRESSES = Array.from({ length: 6_000 }, (_, at) => `10.0.${at >> 7}.${(at & 127) * 2}`);

describe('a host firewall with a large set', () => {
  useFirewall();

  test('delays the closing of sockets when it looks for its table, but not for longer if it looks again', async (context) => {
    SETS.set('large', entriesOf(...ADDRESSES));
    setList('@large:80');
    await eventually(() => assert.equal(isClosingPostponed(), false));
    context.mock.timers.enable({ apis: ['setTimeout'] });
    const postponed = [1_500, 500].map((ms) => {
      firewall.restoreIfGone();
      context.mock.timers.tick(ms);
      return isClosingPostponed();
    });
    context.mock.timers.runAll();
    context.mock.timers.reset();
    assert.deepEqual(postponed, [true, false]);
  });

  test('lets the event loop read requests between the checks of a change and its first write', async (context) => {
    SETS.set('large', entriesOf(...ADDRESSES));
    const events: string[] = [];
    context.mock.method(FirewallTable.prototype, 'stage', (later: unknown) => {
      // Sockets are read between two turns.
      if (later !== undefined) setImmediate(() => setImmediate(() => events.push('second turn')));
      return true;
    });
    context.mock.method(FirewallTable.prototype, 'write', () => void events.push('write'));
    await firewall.prepareRules([ruleOf('@large:80')]);
    await nextTurn();
    context.mock.restoreAll();
    assert.deepEqual(events.slice(0, 2), ['second turn', 'write']);
  });
});

test("the parts of a set start no check of weir's tables, but another program's change does", (context) => {
  const [own, table] = [new OwnTables(), new NftTable({ family: 'inet', table: 'parts' })];
  context.after(() => [own, table].forEach((each) => each.close()));
  const bounds = Array.from({ length: 12_000 }, (_, at) => ({
    key: Buffer.of(10, 0, at >> 8, at & 255),
    isEnd: at % 2 === 1,
  }));
  const set: NftSet = {
    name: 'large',
    key: [expressions.SOURCE[4]],
    hasIntervals: true,
    bounds: () => bounds,
  };
  table.writePart(set);
  const before = own.foreignChanges();
  for (let part = 0; part < 3; part++) assert.ok(table.writePart(set));
  assert.equal(own.foreignChanges(), before);
  nft('delete table inet parts');
  assert.equal(own.foreignChanges(), before + 1);
});
