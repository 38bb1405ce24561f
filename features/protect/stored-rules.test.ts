import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Line, Protection, Scope } from './protection.ts';
import { activeEntries } from './list-rule.ts';
import { readProtection, withProtection } from './stored-rules.ts';

const [PROJECT, SERVICE] = ['project', 'service'].map((key) => `container:com.docker.compose.${key}`) as [
  string,
  string,
];
const SHOP = { [PROJECT]: 'shop' };
const WEB = { ...SHOP, [SERVICE]: 'web' };
const [since, until] = ['2026-03-01T00:00:00.000Z', '2026-03-02T00:00:00.000Z'];
const FULL = { hasLabels: true, checksServerNames: true };

function linesOf(...texts: string[]): Line[] {
  return texts.map((text) => {
    const [action, ...entry] = text.split(' ');
    return { selector: WEB, direction: 'egress', action: action as Line['action'], entry: entry.join(' ') };
  });
}

test('the protection is read back as it was stored, and a line that somebody has added by hand is skipped', () => {
  const [plain, decided] = linesOf('allow a.test:443/tcp', 'deny 20.0.0.1:22/tcp') as [Line, Line];
  const protection: Protection = {
    scopes: [
      { selector: SHOP, state: 'enforced', since },
      { selector: WEB, state: 'learning', since, until },
    ],
    lines: [plain, { ...decided, decision: 'abc', until }],
  };
  const rules = withProtection([], protection, FULL);
  assert.deepEqual(readProtection(rules), protection);
  const edited = rules.map((rule) => ({
    ...rule,
    description: rule.description?.replace(/^allow/, 'a note\nallow') ?? '',
  }));
  assert.deepEqual(readProtection(edited), protection);
});

test('an enforced project leaves out only its own services that have another state', () => {
  const scopes: Scope[] = [
    { selector: SHOP, state: 'enforced', since },
    { selector: WEB, state: 'enforced', since },
    { selector: { [PROJECT]: 'blog', [SERVICE]: 'db' }, state: 'off', since },
  ];
  const rules = withProtection([], { scopes, lines: [] }, { ...FULL, hasLabels: false });
  assert.deepEqual(
    [rules[0]?.endpointSelector, rules[2]?.endpointSelector],
    [
      { matchLabels: SHOP, matchExpressions: [{ key: SERVICE, operator: 'NotIn', values: ['web'] }] },
      { matchLabels: WEB },
    ],
  );
});

test('names count only once a service is enforced, and denials only while something would allow them', () => {
  const list = linesOf('allow a.test:443/tcp', 'allow db@shop:5432/tcp', 'deny world:22/tcp');
  const [name, db] = ['a.test:443/tcp', 'db@shop:5432/tcp'];
  assert.deepEqual(activeEntries(list, 'learning'), { allowed: [db], denied: ['world:22/tcp'] });
  assert.deepEqual(activeEntries(list, 'enforced'), { allowed: [name, db], denied: [] });
  assert.deepEqual(activeEntries([...list, ...linesOf('allow internet')], 'enforced').denied, [
    'world:22/tcp',
  ]);
  assert.deepEqual(activeEntries([...list, ...linesOf('allow 10.0.0.0/8:22/tcp')], 'learning').denied, [
    'internet:22/tcp',
  ]);
});

test('the proxy checks the name of an entry, unless it is a ping, has any-name, or the host cannot', () => {
  const isChecked = (entry: string, checksServerNames = true): boolean => {
    const scopes: Scope[] = [{ selector: WEB, state: 'enforced', since }];
    const rule = withProtection(
      [],
      { scopes, lines: linesOf(`allow ${entry}`) },
      { ...FULL, checksServerNames },
    ).at(-1);
    assert.ok(rule?.egress?.some(({ toFQDNs }) => toFQDNs?.[0]?.matchName === 'a.test'));
    return JSON.stringify(rule?.egress).includes('serverNames');
  };
  assert.equal(isChecked('a.test:443/tcp'), true);
  assert.equal(isChecked('a.test:443/tcp', false), false);
  assert.deepEqual([isChecked('a.test:443/tcp any-name'), isChecked('a.test/icmp')], [false, false]);
});
