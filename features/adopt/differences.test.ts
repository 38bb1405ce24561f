import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import test from 'node:test';
import { bridgeDifferences, hashDifferences, nameDifferences, ruleDifferences } from './differences.ts';
import { CONFIG_HASH, PROJECT, SERVICE } from './docker.ts';

test('status names an adopted project that has a bridge, its own or a shared one', () => {
  const projects = [{ name: 'shop', folder: '/shop', command: '', networks: ['proxy'], files: [] }];
  const lines = (name: string, driver: string, project = '') =>
    bridgeDifferences(projects, [{ name, driver, labels: { [PROJECT]: project } }]).length;
  assert.deepEqual([lines('proxy', 'bridge'), lines('new', 'bridge', 'shop')], [1, 1]);
  assert.deepEqual(
    [lines('proxy', 'weir'), lines('lan', 'macvlan', 'shop'), lines('new', 'bridge', 'blog')],
    [0, 0, 0],
  );
});

test('status names an adopted project whose network has lost the hash by which Compose notices a change', () => {
  const projects = [{ name: 'shop', folder: '/shop', command: '', networks: [], files: [] }];
  const lines = (version: string, more = {}) =>
    hashDifferences(projects, [
      { name: 'net', labels: { [PROJECT]: 'shop', 'com.docker.compose.version': version, ...more } },
    ]).length;
  assert.deepEqual([lines('2.31.0'), lines('5.5.1'), lines('2.9.0'), lines('1.29.2')], [1, 1, 0, 0]);
  assert.deepEqual([lines('5.5.1', { [CONFIG_HASH]: 'h' }), lines('5.5.1', { [PROJECT]: 'blog' })], [0, 0]);
});

test('status names the services of an adopted project that Compose has connected without their aliases', () => {
  const projects = [{ name: 'shop', folder: '/shop', command: 'compose up -d db', networks: [], files: [] }];
  const lines = (aliases: string[], more = {}, network = 'net') => {
    const labels = { [PROJECT]: 'shop', [SERVICE]: 'db', [CONFIG_HASH]: 'h', ...more };
    const db = { name: 'shop-db-1', labels, networks: new Map([[network, { aliases }]]) };
    return nameDifferences(projects, [{ name: 'net', labels: { [PROJECT]: 'shop' } }], [db]).join();
  };
  assert.match(lines(['shop-db-1']), /DNS names db: run compose up -d --force-recreate db in \/shop$/);
  const others = [{ 'com.docker.compose.oneoff': 'True' }, { [PROJECT]: 'blog' }].map((more) =>
    lines([], more),
  );
  assert.deepEqual([lines(['db']), lines([], {}, 'proxy'), ...others], ['', '', '', '']);
});

test('status names written rules that a container lacks, until the user has changed them', () => {
  const text = "services: { db: { labels: { weir.ingress: 'web:80/tcp' } } }";
  const service = {
    name: 'db',
    path: '/shop/c.yaml',
    labels: { 'weir.ingress': 'web:80/tcp' },
    digest: createHash('sha256').update(text).digest('hex'),
  };
  const written = [
    { project: 'shop', folder: '/shop', command: 'docker compose up -d', services: [service] },
  ];
  const lines = (labels: object, file: string) =>
    ruleDifferences(
      written,
      [{ name: 'db', labels: { [PROJECT]: 'shop', [SERVICE]: 'db', ...labels } }],
      () => file,
    );
  assert.deepEqual(lines({}, text), [
    'the rules for db in /shop/c.yaml are not in force: run docker compose up -d in /shop',
  ]);
  assert.match(lines({}, text.replace('db', 'other')).join(), /have vanished/);
  const old = { 'weir.ingress': 'all' };
  assert.deepEqual([lines(old, text).length, lines({}, `${text} # checked`).length], [1, 1]);
  for (const [labels, file] of [
    [service.labels, text],
    [old, `${text}, all`],
    [{ [PROJECT]: 'blog' }, text],
  ] as const)
    assert.deepEqual(lines(labels, file), []);
});

test('status warns when written rules have vanished, also while the container still has them', () => {
  const rules = { 'weir.ingress': 'web:80/tcp', 'weir.egress': 'none' };
  const services = [{ name: 'db', path: '/shop/o.yaml', labels: rules, digest: '' }];
  const own = { [PROJECT]: 'shop', [SERVICE]: 'db', [`${PROJECT}.config_files`]: 'c.yaml,/shop/o.yaml' };
  const status = (labels: object, base: string): string =>
    ruleDifferences(
      [{ project: 'shop', folder: '/shop', command: '', services }],
      [{ name: 'db', labels: { ...own, ...labels } }],
      (path) => (path === '/shop/c.yaml' ? base : ''),
    ).join();
  for (const labels of [{}, { 'weir.ingress': 'all' }, rules])
    assert.match(
      status(labels, 'services:'),
      /rules for db in \/shop\/o.yaml have vanished: .*--override.*--forget/,
    );
  assert.match(status({}, ''), /vanished/);
  for (const base of [JSON.stringify(rules), 'include: [a.yaml]', '']) assert.equal(status(rules, base), '');
});
