import assert from 'node:assert/strict';
import { test } from 'node:test';
import { enforcedSite, publish } from '../site.test-support.ts';
import { findChoices } from './choices.ts';
import { toSighting } from './sighting.ts';
import { findWidths } from './widths.ts';

const edge = (number: number): string => `shop/web edge-${number}.cdn.example 443`;

test('an entry is allowed as its pattern, or as the internet on its port', async () => {
  const site = await enforcedSite();
  site.expect([], [edge(1), 'shop/db news.example 443']);
  await site.decide('allow', `denied ${edge(1)}/tcp`, { width: 'pattern' });
  await assert.rejects(
    site.decide('allow', 'denied shop/db news.example 443/tcp', { width: 'pattern' }),
    /no width pattern; it has internet$/,
  );
  await site.decide('allow', 'denied shop/db news.example 443/tcp', { width: 'internet' });
  site.expect(
    [edge(2), 'shop/db other.example 443'],
    ['shop/web other.example 443', 'shop/db other.example 22', 'shop/db nas.lan 443'],
  );
});

test('a client outside gets only the published range, and a container the high ports at both ends', async () => {
  const site = await enforcedSite();
  publish(site, 'shop/web', '21000-21010', '9000');
  site.connect('203.0.113.5 shop/web 21003', '203.0.113.5 shop/web 9000', 'shop/web shop/db 40000');
  await assert.rejects(
    site.decide('allow', 'denied world shop/web 9000/tcp', { width: 'range' }),
    /it has none/,
  );
  await site.decide('allow', 'denied world shop/web 21003/tcp', { width: 'range' });
  await site.decide('allow', 'denied shop/web shop/db 40000/tcp', { width: 'range' });
  site.expect(
    ['203.0.113.5 shop/web 21010', 'shop/web shop/db 50000'],
    ['203.0.113.5 shop/web 9000', 'shop/web shop/db 22'],
  );
});

test('a refused lookup can be allowed for HTTPS alone, but not as a pattern that strangers share', async () => {
  const site = await enforcedSite();
  site.connect('shop/db me.github.io 443');
  const lookup = toSighting(
    { ...site.protector.entries.list().at(-1)!.flow!, dnsName: 'me.github.io' },
    'denied',
  )!;
  const widths = findWidths(lookup, findChoices(site.protector.view(), lookup).allow, []);
  assert.deepEqual(
    widths.map(({ name, lines }) => `${name} ${lines[0]!.entry}`),
    ['https me.github.io:443/tcp', 'internet internet'],
  );
});

test('a group has the entries of one service for one domain, and is decided and undone at once', async () => {
  const site = await enforcedSite();
  const own = [edge(1), edge(2), 'shop/web cdn.example 8000'];
  const others = ['shop/db edge-1.cdn.example 443', 'shop/web a.github.io 443', 'shop/web b.github.io 443'];
  site.expect([], [...own, ...others]);
  const groups = [...(await site.entries()).values()].flatMap(({ group }) => group ?? []);
  assert.deepEqual(
    groups.map(({ name }) => name),
    ['cdn.example', 'cdn.example', 'cdn.example'],
  );
  const ids = [groups[0]!.id];
  await site.protector.decide({ action: 'allow', ids, width: 'pattern' });
  site.expect([...own, edge(3)], others);
  await site.protector.decide({ action: 'undo', ids });
  site.expect([], own);
});
