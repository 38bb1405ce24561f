import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { publish, Site } from './site.test-support.ts';

const edges = (count: number, domain = 'cdn.mirror.example'): string[] =>
  Array.from({ length: count }, (_, at) => `shop/web edge-${at}.${domain} 443`);

async function learnedFrom(
  connections: string[],
  more: Partial<api.ProtectionRequest> = {},
  site = new Site(['shop/web']),
) {
  await site.protect('learn');
  site.expect(connections);
  const { added, notes } = await site.protect('enforce', more);
  const entries = added.flatMap(({ entry, reason }) =>
    entry === 'none' ? [] : [entry, reason].join(' ').trim(),
  );
  return { site, entries, notes: notes.join('\n') };
}

test('numbered names of one domain become its pattern, however many they are, and the plan says why', async () => {
  for (const count of [3, 60]) {
    const { site, entries } = await learnedFrom(edges(count));
    assert.deepEqual(entries, [
      `*.cdn.mirror.example:443/tcp it has used ${count} names such as edge-0.cdn.mirror.example`,
    ]);
    site.expect(
      ['shop/web edge-99.cdn.mirror.example 443'],
      [
        'shop/web edge-0.cdn.mirror.example 22',
        'shop/web www.mirror.example 443',
        'shop/web a.b.cdn.mirror.example 443',
        'shop/web 20.0.0.1 443',
      ],
    );
  }
});

test('two numbered names, names without a number, and --exact get no pattern', async () => {
  const words = ['api', 'www', 'mail'].map((word) => `shop/web ${word}.site.example 443`);
  for (const [connections, more] of [
    [edges(2), {}],
    [words, {}],
    [edges(3), { exact: true }],
  ] as const)
    assert.doesNotMatch((await learnedFrom([...connections], more)).entries.join(), /\*/);
});

test('where strangers can get a name, the pattern is only offered', async () => {
  const domains = [
    'co.uk',
    'github.io',
    's3.amazonaws.com',
    'storage.googleapis.com',
    'blob.core.windows.net',
    'nyc3.digitaloceanspaces.com',
  ];
  for (const domain of domains) {
    const { site, notes } = await learnedFrom(edges(3, domain));
    site.expect(edges(3, domain), [`shop/web stranger-1.${domain} 443`]);
    assert.ok(notes.includes(`weir protect shop/web --add '*.${domain}:443/tcp'`), notes);
  }
});

test('a name that was denied while learning stays denied under its pattern', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.expect(edges(5));
  await site.decide('deny', 'new shop/web edge-1.cdn.mirror.example 443/tcp');
  await site.protect('enforce');
  site.expect(['shop/web edge-7.cdn.mirror.example 443'], ['shop/web edge-1.cdn.mirror.example 443']);
});

test('learning again adds no name that a pattern has, and the review lists none', async () => {
  const { site } = await learnedFrom(edges(3));
  await site.protect('learn', { seconds: 60 });
  site.expect(['shop/web other.cdn.mirror.example 443']);
  assert.deepEqual([await site.open(), (await site.protect('enforce')).added], [[], []]);
});

test('three ports of a published range stand for that range, and for no other port or client', async () => {
  const use = (...ports: number[]): string[] => ports.map((port) => `10.88.0.53 shop/web ${port}`);
  const learn = (ports: number[], more = {}) => {
    const site = new Site(['shop/web']);
    publish(site, 'shop/web', '21', '8080-8083', '21000-21010');
    return learnedFrom(use(...ports), more, site);
  };
  const { site, entries } = await learn([21, 21_001, 21_004, 21_005]);
  assert.deepEqual(entries, [
    '10.0.0.0/8:21/tcp',
    '10.0.0.0/8:21000-21010/tcp 3 ports of this published range were used',
  ]);
  site.expect(use(21_000, 21_010), [...use(21_011, 8080), '198.51.100.30 shop/web 21000']);
  for (const [ports, more] of [
    [[21_001, 21_004], {}],
    [[8080, 8081, 8082], {}],
    [[21_001, 21_004, 21_005], { exact: true }],
  ] as const)
    assert.equal((await learn([...ports], more)).entries.length, ports.length);
});
