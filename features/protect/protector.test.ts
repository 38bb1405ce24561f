import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { namedBy } from '../../observe/index.ts';
import { serviceId } from '../suggest/index.ts';
import { gapWarning, requireKept } from './gaps.ts';
import { DB_OUT, DB_WEB, enforcedSite, manyServers, Site, WEB_API, WEB_DB } from './site.test-support.ts';

const importText = (site: Site, text: string, replaceAll = false) =>
  site.policy.import([{ name: 'f', text }], { replaceAll });
const entriesOf = (site: Site, name: string) => site.protector.get([name]).rules.map(({ entry }) => entry);

test('enforcing allows what was seen since learning began, and nothing else', async () => {
  const site = new Site(['shop/web', 'shop/db', 'blog/db', 'single']);
  site.expect([DB_OUT]);
  const used = [WEB_DB, WEB_API, 'single shop/web 80', '203.0.113.5 shop/web 80'];
  await enforcedSite(used, site);
  site.expect(used, [
    DB_OUT,
    DB_WEB,
    'shop/web shop/db 22',
    'shop/web blog/db 5432',
    'shop/web ads.example 443',
    'single 10.0.0.1 80',
  ]);
  await site.protect('enforce', { sinceSeconds: 60 });
  site.expect([DB_OUT]);
});

test('a dry run reports how long it has watched, and what passes after it is not added', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  site.expect([WEB_DB]);
  site.now += 59_000;
  const plan = await site.protect('enforce', { dryRun: true });
  assert.equal(plan.scopes[0]?.watchedSeconds, 60);
  site.expect([DB_OUT]);
  await site.protect('enforce', { only: plan.added });
  site.expect([WEB_DB], [DB_OUT]);
});

test('a project that appears later has been watched only since its first connection', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.now += 100_000;
  site.run('blog/db');
  site.connect('blog/db api.example 443');
  site.now += 9_000;
  const { scopes } = await site.protect('enforce', { dryRun: true });
  const watched = new Map(scopes.map(({ name, watchedSeconds = 0 }) => [name, watchedSeconds]));
  assert.ok(watched.get('shop')! >= 109 && [9, 10].includes(watched.get('blog')!), [...watched].join());
});

test('a repeated command makes no revision, and learning does not open what is enforced', async () => {
  const site = await enforcedSite();
  const { revision } = site.policy;
  for (const action of ['learn', 'enforce'] as const)
    assert.equal((await site.protect(action)).revision, revision);
  await site.protect('learn', { names: ['shop/db'] });
  site.expect([WEB_DB], [DB_OUT]);
});

test('the rules outlast another image, the label of an image, and an import that replaces all', async () => {
  const site = await enforcedSite();
  site.run('shop/db', 'container:version=2', 'weir:image-egress=all');
  await importText(site, '[{endpointSelector: {matchLabels: {a: b}}, ingress: [{}]}]', true);
  site.expect([WEB_DB], [DB_OUT]);
});

test('a label that comes later decides alone on its direction', async () => {
  const site = await enforcedSite();
  site.run('shop/web', 'container:weir.egress=ads.example:443');
  site.expect(['shop/web ads.example 443'], [WEB_DB, WEB_API, '203.0.113.5 shop/web 80']);
});

test('a label does not lift the protection where labels are off or can only restrict', async () => {
  for (const mode of ['off', 'narrow'] as const) {
    const site = await enforcedSite([WEB_DB], new Site(['shop/web', 'shop/db'], mode));
    site.run('shop/db', 'container:weir.egress=all');
    site.expect([WEB_DB], [DB_OUT]);
  }
});

test('learning suspends no rule, and copies no allow of an imported one', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  const rule = (egress: string) =>
    `[{labels: [db], endpointSelector: {matchLabels: {com.docker.compose.service: db}}, egress: [${egress}]}]`;
  await importText(site, rule('{toEntities: [world]}'));
  await site.protect('learn');
  site.expect([DB_OUT], [DB_WEB]);
  assert.match((await site.protect('enforce')).notes.join(), /shop\/db: its egress is left to/);
  await importText(site, rule('{}'));
  site.expect([], [DB_OUT]);
});

test('a new project learns, and a container without a name stays open', async () => {
  const site = await enforcedSite();
  for (const name of ['blog/web', 'eager_turing']) site.run(name);
  site.expect(['blog/web api.example 443', 'eager_turing api.example 443']);
  assert.deepEqual(await site.open(), ['new blog/web api.example 443/tcp']);
  await site.protect('enforce');
  site.expect(['blog/web api.example 443'], ['blog/web ads.example 443']);
});

test('a job that has ended gets its rules too', async () => {
  const site = new Site(['shop/db', 'shop/backup']);
  await site.protect('learn');
  site.expect(['shop/backup shop/db 5432']);
  site.members.delete('shop/backup');
  await site.protect('enforce');
  site.run('shop/backup');
  site.expect(['shop/backup shop/db 5432'], ['shop/backup shop/db 22']);
});

test('learning again only adds, leaves out what was denied, and ends by itself', async () => {
  const site = await enforcedSite();
  site.connect(DB_OUT);
  await site.decide('deny', 'denied shop/db 203.0.113.9 443/tcp');
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  await site.protector.expire();
  site.expect([DB_WEB, 'shop/web new.example 443'], [DB_OUT]);
  site.now = site.protector.nextEnd;
  await site.protector.expire();
  site.expect([WEB_DB, WEB_API, DB_WEB, 'shop/web new.example 443'], [DB_OUT, 'shop/web ads.example 443']);
});

test('learning ends in time, with what the others have seen, if a host does not answer', async () => {
  const site = await enforcedSite();
  await site.protect('learn', { seconds: 60 });
  site.expect([DB_WEB]);
  site.hosts.set('dead', () => Promise.reject(new Error('no answer')));
  site.now += 60_000;
  assert.deepEqual((await site.protector.expire()).notes, ['no answer']);
  site.expect([WEB_DB, DB_WEB], [DB_OUT]);
});

test('nothing is protected while a host has an earlier release', async () => {
  const site = new Site(['shop/web']);
  site.hosts.set('old', async () => ({ entries: [], members: [] }));
  await assert.rejects(site.protect('learn'), /old cannot enforce/);
});

test('a host with an earlier release prevents only the rules that it would refuse', async () => {
  const site = await enforcedSite();
  const { rules } = site.policy;
  site.hosts.set('old', async () => ({ entries: [], members: [] }));
  await importText(site, '[{endpointSelector: {}, egress: [{toEntities: [world]}]}]');
  await site.protect('off');
  await assert.rejects(
    site.policy.replace(() => [...rules], { force: true }),
    /old cannot enforce/,
  );
});

test('a client of very many servers gets the internet, but of the LAN only what it has used', async () => {
  const site = await enforcedSite(
    [...manyServers('torrent', 51), 'torrent nas.lan 445'],
    new Site(['torrent']),
  );
  assert.deepEqual(entriesOf(site, 'torrent'), ['none', '192.168.1.9:445/tcp', 'internet']);
  const passing = ['torrent 198.51.100.77 1', 'torrent nas.lan 445'];
  const denied = [
    'torrent nas.lan 22',
    'torrent 10.1.1.1 80',
    'torrent fd00::1 80',
    'torrent 2001:db8:1::5 80',
  ];
  site.expect(passing, denied);
  site.run(
    'torrent',
    `container:weir.egress=${site.protector.export().containers[0]!.labels['weir.egress']}`,
  );
  site.expect(passing, denied);
});

test('a name that was only looked up stays resolvable, and a DNS server gets TCP and no names', async () => {
  const site = new Site(['mail', 'hole']);
  site.lookups.push({ client: serviceId(namedBy('mail', [])), text: 'mx.example', lastSeen: Infinity });
  site.seen.push({
    ...namedBy('hole', []),
    direction: 'ingress',
    peer: 'host',
    protocol: 17,
    port: 53,
    lastSeen: Infinity,
  });
  await enforcedSite(['mail api.example 443', 'hole lists.example 443'], site);
  assert.deepEqual(entriesOf(site, 'mail'), ['none', 'api.example:443/tcp', 'mx.example:53/udp']);
  assert.deepEqual(entriesOf(site, 'hole'), ['host:53/tcp', 'host:53/udp', 'internet:443/tcp', 'world:53']);
});

test('a client of another DNS server keeps its names, unless it takes addresses from there', async () => {
  const site = new Site(['other', 'addresses']);
  for (const foreignAnswer of ['other', 'addresses'] as const)
    site.seen.push({
      ...namedBy(foreignAnswer, []),
      direction: 'egress',
      peer: '192.0.2.53',
      protocol: 17,
      port: 53,
      lastSeen: Infinity,
      foreignAnswer,
    });
  await enforcedSite(['other api.example 443', 'addresses api.example 443'], site);
  assert.deepEqual(entriesOf(site, 'other'), [
    'none',
    '192.0.2.53:53/tcp',
    '192.0.2.53:53/udp',
    'api.example:443/tcp',
  ]);
  assert.deepEqual(entriesOf(site, 'addresses'), ['none', 'internet:443/tcp', 'world:53']);
});

test('a join is refused until the cluster has what is enforced or cut here', async () => {
  const [site, cluster] = [await enforcedSite(), new Site([])];
  assert.throws(() => requireKept(site.policy.rules, cluster.policy), /would open shop/);
  await importText(cluster, JSON.stringify(site.protector.export().rules));
  requireKept(site.policy.rules, cluster.policy);
  assert.throws(() => requireKept([{ labels: ['weir:cut=web'] }], cluster.policy), /web \(cut\)/);
});

test('--off opens one service of a project, and --all leaves it so', async () => {
  const site = await enforcedSite();
  await site.protect('off', { names: ['shop-db-1'] });
  await site.protect('enforce');
  site.expect([DB_OUT, WEB_DB], ['shop/web ads.example 443', DB_WEB]);
  await site.protect('off');
  assert.deepEqual(site.policy.rules, []);
});

test('an entry can be removed, and an unknown name or entry changes nothing', async () => {
  const site = await enforcedSite();
  const entries = ['api.example:443/tcp'];
  await assert.rejects(site.protect('off', { names: ['shop', 'shpo'] }), { code: 'PROTECT_NOT_FOUND' });
  await assert.rejects(site.protect('remove', { names: ['shop/db'], entries }), {
    code: 'PROTECT_NOT_FOUND',
  });
  await site.protect('remove', { names: ['shop'], entries });
  site.expect([WEB_DB], [WEB_API]);
});

test('exported labels and an exported policy give the same verdicts on another host', async () => {
  const { containers, rules } = (await enforcedSite()).protector.export(['shop']);
  const [labelled, imported] = [new Site([]), new Site(['shop/web', 'shop/db'])];
  for (const { name, project, labels } of containers)
    labelled.run(
      `${project}/${name}`,
      ...Object.entries(labels).map((pair) => `container:${pair.join('=')}`),
    );
  await importText(imported, JSON.stringify(rules));
  for (const site of [labelled, imported]) site.expect([WEB_DB, WEB_API], [DB_WEB, DB_OUT]);
});

test('a service on a bridge gets a note, and a warning until it is taken out of its enforced project', async () => {
  const site = await enforcedSite();
  const open = { state: 'open', denials: 0 };
  const bypasses = [{ kind: 'other-network', message: 'on bridge' }];
  site.listed.push({
    name: 'shop-old-1',
    project: 'shop',
    service: 'old',
    bypasses,
    ports: [] as api.ContainerPort[],
    ingress: open,
    egress: open,
  } as api.ListedContainer);
  const warning = () => gapWarning(site.listed, site.protector.view().protection);
  assert.match(
    (await site.protect('enforce')).notes.join(),
    /rules do not hold for shop-old-1 \(on bridge\)/,
  );
  assert.match(warning() ?? '', /shop\/old \(on bridge\)/);
  await site.protect('off', { names: ['shop/old'] });
  assert.equal(warning(), undefined);
});

test('every name that Docker allows can be protected, and no name adds a peer', async () => {
  const [long, odd] = [`${'a'.repeat(70)}_`, 'shop/x,world'];
  const site = await enforcedSite(
    [`${long} shop/_db 80`, `${long} ${odd} 443`],
    new Site([long, 'shop/_db', odd]),
  );
  site.expect([`${long} shop/_db 80`], [`${long} 203.0.113.9 443`, `${long} ${odd} 443`]);
  await assert.rejects(site.decide('allow', `denied ${long} ${odd} 443/tcp`), /no rule can name/);
});

test('learning again opens no port to the world for good, and closes none to the LAN', async () => {
  const site = await enforcedSite();
  const [fromLan, denied, scan] = [
    '192.168.1.5 shop/web 80',
    '203.0.113.5 shop/web 80',
    '203.0.113.5 shop/db 5432',
  ];
  site.connect(fromLan, denied);
  await site.decide('allow', 'denied 192.168.0.0/16 shop/web 80/tcp');
  await site.decide('deny', 'denied world shop/web 80/tcp');
  await site.protect('learn', { seconds: 60 });
  site.expect([fromLan, scan], [denied, '2001:db8::5 shop/web 80']);
  assert.match((await site.protect('enforce')).notes.join(), /only `weir review` adds world:5432/);
  site.expect([fromLan], [denied, scan]);
});

test('the servers that a service has already do not count towards the internet', async () => {
  const site = await enforcedSite(manyServers('feeds', 49), new Site(['feeds']));
  await site.protect('learn', { seconds: 60 });
  site.connect(...manyServers('feeds', 52));
  await site.protect('enforce');
  site.expect(['feeds 203.0.113.51 6051'], ['feeds 198.51.100.7 6000']);
});

test('beside the internet, a few IPv6 servers keep their entries, and very many get a note', async () => {
  const site = new Site(['few', 'many']);
  const crowd = Array.from({ length: 51 }, (_, at) => `many 2001:db8::${at + 1} 80`);
  await site.protect('learn');
  site.expect([...manyServers('few', 51), 'few 2001:db8::1 80', ...crowd]);
  assert.match((await site.protect('enforce')).notes.join(), /few: .*further IPv6.*many: .*its 51 IPv6/);
  site.expect(['few 2001:db8::1 80', 'many 203.0.113.9 80'], ['few 2001:db8::2 80', crowd[0]!]);
});

test('a learned name passes without an SNI, unless that would get around another rule', async () => {
  const site = await enforcedSite();
  const [nameless, reviewed] = [`${WEB_API} SNI`, 'shop/web new.example 443'];
  site.expect([WEB_API, nameless], [reviewed, `${WEB_API} SNI ads.example`]);
  await site.decide('allow', `denied ${reviewed}/tcp`);
  site.expect([reviewed], [`${reviewed} SNI`]);
  for (const denial of ['api.example:443 PUT /a', 'api.example:443']) {
    site.run('shop/web', `weir:egress-deny=${denial}`);
    site.expect([], [nameless]);
  }
});

test('a sandbox is not protected', async () => {
  const site = new Site(['shop/web']);
  site.run('job', 'weir:only-labels=true');
  await site.protect('learn');
  const { scopes } = await site.protect('enforce');
  assert.deepEqual(
    scopes.map(({ name }) => name),
    ['shop'],
  );
});

test('a project that was turned off learns again when it is named, and a new end keeps what it has seen', async () => {
  const site = new Site(['shop/web', 'shop/db']);
  await site.protect('learn');
  await site.protect('off', { names: ['shop'] });
  await site.protect('learn', { names: ['shop'] });
  site.expect([WEB_DB]);
  await site.protect('learn', { names: ['shop'], seconds: 60 });
  await site.protect('enforce');
  site.expect([WEB_DB], [DB_WEB]);
});

test('no entry is removed if one of several is unknown', async () => {
  const [site, entries] = [await enforcedSite(), ['api.example:443/tcp', 'other.example:443/tcp']];
  await assert.rejects(site.protect('remove', { names: ['shop'], entries }), /other.example/);
  site.expect([WEB_API]);
});

test('a project that has ended before --all began is not protected, and one that has ended since is', async () => {
  const site = new Site(['early/job', 'shop/db']);
  site.connect('early/job shop/db 5432');
  site.members.delete('early/job');
  await site.protect('learn');
  site.run('later/job');
  site.connect('later/job shop/db 5432');
  site.members.delete('later/job');
  await assert.rejects(site.protect('enforce', { names: ['early'] }), { code: 'PROTECT_NOT_FOUND' });
  await site.protect('enforce', { names: ['later'] });
  site.run('later/job');
  site.expect([], ['later/job shop/db 80']);
});

test('a project that appears after --all gets its own time of learning when it is named', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.run('blog/web');
  const { scopes } = await site.protect('learn', { names: ['blog'] });
  assert.equal(scopes.length, 1);
});

test('a server that appears after --all has been watched since its first client', async () => {
  const site = new Site(['shop/web']);
  await site.protect('learn');
  site.now += 600_000;
  site.run('cache');
  site.connect('shop/web cache 6379');
  site.now += 59_000;
  const { scopes } = await site.protect('enforce', { names: ['cache'], dryRun: true });
  assert.deepEqual(
    scopes.map(({ watchedSeconds }) => watchedSeconds),
    [60],
  );
});

test('turning a service off a second time changes nothing', async () => {
  const site = await enforcedSite();
  await site.protect('off', { names: ['shop/db'] });
  const { revision } = site.policy;
  const { scopes } = await site.protect('off', { names: ['shop/db'] });
  assert.deepEqual([scopes, site.policy.revision], [[], revision]);
});
