import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { BlockedNames } from './blocked-names.ts';
import { DomainSet, NEVER } from './domain-set.ts';
import { EXEMPT } from './matching.ts';

const ADS = await DomainSet.NONE.changed(() => true, [{ name: 'ads.test', flags: 0, until: NEVER }]);
const setsOf = (...lists: string[]) => new Map(lists.map((list) => [list, ADS]));

test('only the first and the last list toggle blocking, and exemptions alone are no list', async () => {
  const names = new BlockedNames();
  const seen: string[] = [];
  names.onChange.add(
    (hasToggled) => void seen.push(`${hasToggled} ${names.isActive} ${names.listOf('x.ads.test')}`),
  );
  for (const lists of [['a'], ['b', 'a'], [EXEMPT], []]) await names.use(setsOf(...lists));
  assert.deepEqual(seen, ['true true a', 'false true b', 'true false undefined', 'false false undefined']);
});

test('a change of the lists resolves only when the resolver has it', async () => {
  const names = new BlockedNames();
  const events: string[] = [];
  names.onChange.add(() => setImmediate().then(() => void events.push('in force')));
  await names.use(setsOf('a'));
  assert.deepEqual(events, ['in force']);
});
