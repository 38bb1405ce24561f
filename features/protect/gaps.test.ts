import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { BRIDGES_OFF } from '../ps/index.ts';
import { gapNotes, gapWarning, listedSelector, requireKept, shortList } from './gaps.ts';
import type { Protection } from './protection.ts';
import { Site } from './site.test-support.ts';

function listed(name: string, kinds: api.Bypass['kind'][], change: object = {}): api.ListedContainer {
  const [side, bypasses] = [{ state: 'rules' }, kinds.map((kind) => ({ kind, message: kind }))];
  return { name, project: '', service: '', ingress: side, egress: side, bypasses, ...change } as never;
}

test('a command names those of its own containers that have a way around rules, but no guest', () => {
  const [web, guest, other] = [
    listed('web', ['guest', 'audit']),
    listed('guest', ['guest']),
    listed('other', ['audit']),
  ];
  const named = [web, guest].map(listedSelector);
  assert.deepEqual(gapNotes([web, guest, other], named), [
    'rules do not hold for web (guest, audit); see `weir ps`',
  ]);
  assert.deepEqual(gapNotes([guest, other], named), []);
  assert.match(gapNotes([{ ...web, advice: [BRIDGES_OFF] }, guest], named).join(), /run `weir bridges on`$/);
});

test('the status warns of an enforced container that traffic reaches without rules', () => {
  const warningOf = (container: api.ListedContainer, state: 'enforced' | 'learning' = 'enforced') => {
    const protection = sketchOf<Protection>({ scopes: [{ state, selector: listedSelector(container) }] });
    return gapWarning([container], protection)?.replace(/;.*/, '');
  };
  const egress = { state: 'open' };
  assert.equal(
    warningOf(listed('web', ['net-admin', 'audit'], { egress })),
    'enforced, but open: web (audit)',
  );
  assert.equal(warningOf(listed('web', [], { egress })), 'enforced, but open: web (no rule selects it)');
  assert.equal(warningOf(listed('web', ['audit']), 'learning'), undefined);
  for (const closed of [
    listed('web', []),
    listed('web', ['net-admin']),
    listed('web', [], { egress: { ...egress, allowsAll: true } }),
  ])
    assert.equal(warningOf(closed), undefined);
});

test('a list names five different containers, and counts the others', () => {
  assert.equal(shortList('a a b c d e'.split(' ')), 'a, b, c, d, e');
  assert.equal(shortList('a b c d e f g'.split(' ')), 'a, b, c, d, e and 2 more');
});

test('a join may end learning, but not the learning that ends by itself in enforcement', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  requireKept(site.policy.rules, { rules: [] });
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  assert.throws(() => requireKept(site.policy.rules, { rules: [] }), /would open shop$/);
});
