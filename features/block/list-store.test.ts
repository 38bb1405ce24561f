/** How lists are stored and kept in force: across restarts, failures and time. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Entries, FOREVER, MAX_ENTRIES } from './entries.ts';
import { entriesOf, file, type Host, obstruct, startHost } from './host.test-support.ts';
import { MAPPED } from './prefix.ts';
import { readSurroundings, saveSurroundings } from './saved-surroundings.ts';

const [A, B, C] = ['20.0.0.1', '20.0.0.2', '20.0.0.3'];
const FULL = { code: 'BLOCK_LIST_FULL' };
const filesOf = ({ folder }: Host): string[] => readdirSync(folder).toSorted();

test('after a reboot the stored lists are in force again, and other files are no lists', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('b', [B], { ports: '22' });
  await lists.add('a', [A]);
  for (const name of ['a.list.1.tmp', 'notes', 'a.former']) writeFileSync(join(host.folder, name), 'x');
  host.dropper.entries = Entries.NONE;
  const next = await host.start();
  assert.deepEqual([host.inForce, next.lists(), host.dropper.isClosed], [[A, B], lists.lists(), true]);
  assert.deepEqual(next.status(), {
    ...{ state: 'ok', message: '2 entries in 2 lists' },
    details: { devices: 'eth0', 'list a': 1, 'list b': 1 },
  });
  assert.deepEqual(filesOf(host), ['a.former', 'a.list', 'b.list', 'notes', 'surroundings.json']);
  assert.equal(statSync(host.folder).mode & 0o777, 0o700);
});

test('without lists there are no files, no tasks and no status', async (context) => {
  const { host, lists } = await startHost(context);
  assert.deepEqual([host.supervisor.waiting.size, lists.status()], [0, undefined]);
  await lists.add('a', [A]);
  await lists.delete('a', [A]);
  assert.deepEqual([filesOf(host), host.supervisor.waiting.size, lists.status()], [[], 0, undefined]);
  await lists.add('a', [A]);
  await lists.store.close();
  assert.deepEqual([host.supervisor.waiting.size, host.inForce], [0, [A]]);
});

test('the end of the agent waits for a change in progress', async (context) => {
  const { host, lists } = await startHost(context);
  const change = lists.add('a', [A]);
  await lists.store.close();
  assert.deepEqual([host.inForce, host.supervisor.waiting.size], [[A], 0]);
  await change;
});

test('a start lifts the entries whose files are gone', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  rmSync(host.folder, { recursive: true });
  await host.start();
  assert.deepEqual(host.inForce, []);
});

test('the bans of CrowdSec end when it is turned off, also if their file is damaged', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.store.update('crowdsec', () => ({ entries: entriesOf(A), scope: {} }));
  await host.start({ hasCrowdsec: true });
  assert.deepEqual(host.inForce, [A]);
  await host.start();
  assert.deepEqual([host.inForce, filesOf(host)], [[], []]);
  writeFileSync(join(host.folder, 'crowdsec.list'), 'x');
  assert.deepEqual([(await host.start()).status(), filesOf(host)], [undefined, []]);
});

test('a change that cannot be written is in force with a warning, and is saved when the disk takes it', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  const free = obstruct(host, 'a.list');
  const unsaved = /the last change of list a is in force, but not saved yet.*a\.list/;
  assert.match((await lists.add('a', [B, C])).warnings.join(), unsaved);
  assert.match((await lists.delete('a', [C])).warnings.join(), unsaved);
  await host.pass(10);
  assert.deepEqual([host.inForce, lists.status()?.state], [[A, B], 'warning']);
  assert.match(lists.status()?.message ?? '', unsaved);
  free();
  await host.pass(10);
  assert.equal(lists.status()?.state, 'ok');
  await host.start();
  assert.deepEqual(host.inForce, [A, B]);
});

test('the deletion of the last list is a warning until its file is removed', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  const free = obstruct(host, 'a.list');
  await lists.delete('a', 'all');
  assert.deepEqual([host.inForce, lists.status()?.state], [[], 'warning']);
  free();
  await host.pass(10);
  assert.deepEqual([lists.status(), host.supervisor.waiting.size], [undefined, 0]);
});

test('the end of the agent saves what the disk has refused before', async (context) => {
  const { host, lists } = await startHost(context);
  const free = obstruct(host, 'a.list');
  await lists.add('a', [A]);
  free();
  await host.start();
  assert.deepEqual(host.inForce, [A]);
});

test('a change with a rollback is refused if the former list cannot be written', async (context) => {
  const { host, lists } = await startHost(context);
  obstruct(host, 'a.former');
  await assert.rejects(lists.add('a', [A], { rollbackSeconds: 60 }), { code: 'BLOCK_LIST_UNSAVED' });
  assert.deepEqual(host.inForce, []);
});

test('a rollback that cannot be written is in force, and keeps the former file until it is saved', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  await lists.add('a', [B], { rollbackSeconds: 60 });
  const free = obstruct(host, 'a.list');
  await host.pass(61);
  assert.deepEqual([host.inForce, filesOf(host).includes('a.former')], [[A], true]);
  free();
  await host.pass(10);
  assert.deepEqual(filesOf(host), ['a.list', 'surroundings.json']);
});

test('an exemption of much of the internet is a warning, however it is written', async (context) => {
  const { lists } = await startHost(context);
  await lists.add('a', [A]);
  await lists.exempt('add', ['10.0.0.0/8', '21.0.0.0/8', 'fc00::/7', '2400:cb00::/32', B]);
  assert.deepEqual([lists.exemptionWarnings(), lists.status()?.state], [[], 'ok']);
  for (const [entry, warning] of [
    ['0.0.0.0/0', /^the exemption 0\.0\.0\.0\/0 covers all of IPv4, .*exempt delete 0\.0\.0\.0\/0`$/],
    ['0.0.0.0-255.255.255.255', /all of IPv4/],
    ['128.0.0.0/1', /a large part of IPv4/],
    ['::/0', /all of IPv6/],
    ['2000::/3', /a large part of IPv6/],
  ] as const) {
    await lists.exempt('add', [entry]);
    assert.match(lists.exemptionWarnings().join(), warning);
    assert.equal(lists.status()?.state, 'warning');
    await lists.exempt('delete', [entry]);
  }
});

test('exemptions that cannot be written are a warning', async (context) => {
  const { host, lists } = await startHost(context);
  obstruct(host, '_exempt.list');
  await lists.exempt('add', [A]);
  assert.match(lists.exemptionWarnings().join(), /the exemptions is in force, but not saved yet/);
});

test('files that another program has deleted or changed are written again', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.import('a', file(A));
  await lists.add('a', [B], { rollbackSeconds: 60 });
  await lists.exempt('add', [C]);
  const [files, { signal }] = [filesOf(host), new AbortController()];
  const comparison = lists.store.comparisons()[0]!;
  for (const change of [
    ...files.map((name) => () => rmSync(join(host.folder, name))),
    () => writeFileSync(join(host.folder, 'a.list'), 'x'),
    () => rmSync(host.folder, { recursive: true }),
  ]) {
    change();
    assert.match(String(comparison.differences(signal)), /was (deleted|changed)$/);
    await comparison.repair?.();
    assert.deepEqual([comparison.differences(signal), filesOf(host)], [[], files]);
  }
  await host.start();
  assert.deepEqual(host.inForce, [A, B]);
});

test('the time of the last successful import outlasts a restart and the expiry of the list, but not its deletion', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('manual', [B]);
  await lists.import('a', file(A), { seconds: 60 });
  const imported = [['a', Date.now() / 1000]];
  await host.pass(120);
  await assert.rejects(lists.import('a', file()));
  const next = await host.start();
  assert.deepEqual([host.inForce, [...host.stored.imports.all]], [[B], imported]);
  await next.delete('a', 'all');
  assert.deepEqual([host.stored.imports.all.size, filesOf(host)], [0, ['manual.list', 'surroundings.json']]);
});

test('damaged files are failures with their remedy', async (context) => {
  const { host } = await startHost(context);
  mkdirSync(host.folder);
  writeFileSync(join(host.folder, 'a.list'), 'x');
  assert.match((await host.start()).status()?.message ?? '', /damaged; import or delete the list a$/);
  rmSync(join(host.folder, 'a.list'));
  writeFileSync(join(host.folder, '_exempt.list'), 'x');
  const status = (await host.start()).status();
  assert.match(`${status?.state} ${status?.message}`, /^failure .*damaged; add the exemptions again$/);
});

test('what the kernel refuses is a failure until a task has written it', async (context) => {
  const { host, lists } = await startHost(context);
  host.dropper.isBroken = true;
  await assert.rejects(lists.add('a', [A]), /no memory/);
  const next = await host.start();
  await host.pass();
  assert.deepEqual(next.status(), { state: 'failure', message: 'not in force: no memory' });
  host.dropper.isBroken = false;
  await host.pass(1);
  assert.deepEqual([next.status()?.state, host.inForce], ['ok', [A]]);
});

test('a detached program is a failure until the next check', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  host.dropper.isDetached = true;
  assert.deepEqual(lists.status(), { state: 'failure', message: 'the program is not attached' });
  await host.pass(30);
  assert.equal(lists.status()?.message, '1 entry in 1 list');
});

test('a new server of the host is spared at once if that is reported, and otherwise at the next check', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A, B]);
  host.needs = { servers: [[A, 'a DNS server']], networks: [] };
  lists.store.noteChange();
  await host.pass();
  assert.deepEqual(host.inForce, [B]);
  host.needs = { servers: [[B, 'a DNS server']], networks: [] };
  await host.pass(30);
  await host.pass();
  assert.deepEqual(host.inForce, [A]);
  assert.ok((await readSurroundings(host.folder))?.sources.includes(B));
});

test('surroundings that cannot be saved are a warning, and the entries are in force', async (context) => {
  const { host, lists } = await startHost(context);
  const clear = obstruct(host, 'surroundings.json');
  await lists.add('a', [A]);
  assert.match(lists.status()?.message ?? '', /the next boot would use former exemptions/);
  assert.deepEqual([lists.status()?.state, host.inForce], ['warning', [A]]);
  clear();
  await lists.add('a', [B]);
  assert.equal(lists.status()?.state, 'ok');
});

test('saved surroundings are written only if they change, and count only if all their fields are lists of texts', async () => {
  const folder = temporaryFolder();
  const [path, saved] = [join(folder, 'surroundings.json'), { devices: ['eth0'], sources: [A], subnets: [] }];
  assert.equal(await readSurroundings(folder), undefined);
  await saveSurroundings(folder, saved);
  const { ino } = statSync(path);
  await saveSurroundings(folder, saved);
  assert.deepEqual([await readSurroundings(folder), statSync(path).ino], [{ ...saved, spared: [] }, ino]);
  for (const wrong of [{ sources: [A, 5] }, { devices: 'eth0' }]) {
    writeFileSync(path, JSON.stringify({ ...saved, ...wrong }));
    assert.equal(await readSurroundings(folder), undefined);
  }
});

test('expired entries leave the list at once, and the kernel and the folder within a minute', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  await host.pass();
  await lists.add('a', [B], { seconds: 10 });
  await lists.add('b', [C], { seconds: 10 });
  const stored = readFileSync(join(host.folder, 'a.list'));
  await host.pass(10);
  assert.deepEqual(lists.lists(), [{ name: 'a', entries: 1, addresses: 1, prefixes: 0 }]);
  await host.pass(50);
  assert.deepEqual([host.inForce, filesOf(host)], [[A], ['a.list', 'surroundings.json']]);
  assert.deepEqual(readFileSync(join(host.folder, 'a.list')), stored, 'an expiry alone writes no list');
});

test('after the clock is set, the lists that expire are written once with the new time', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A], { seconds: 3600 });
  await lists.add('b', [B]);
  const saved = (name: string): unknown =>
    JSON.parse(readFileSync(join(host.folder, `${name}.list`), 'utf8').split('\n')[0]!).saved.seconds;
  for (const step of [3, 3, 0]) {
    host.clock.bootedAt += step;
    host.clock.uptime += 60;
    await host.pass();
  }
  assert.deepEqual([saved('a'), saved('b')], [1120, 1000]);
});

test('a change that is not confirmed in time is undone, to the state before the first of a series', async (context) => {
  const { host, lists } = await startHost(context);
  const undone: string[] = [];
  lists.store.onRolledBack.add((list) => void undone.push(list));
  await lists.add('a', [A]);
  await lists.import('a', file(B), { rollbackSeconds: 10 });
  await assert.rejects(lists.add('a', [C]), { code: 'POLICY_PENDING' });
  await host.pass(5);
  await lists.import('a', file(C), { rollbackSeconds: 10 });
  await host.pass(9);
  assert.deepEqual([host.inForce, lists.status()?.state], [[C], 'warning']);
  assert.match(lists.status()?.message ?? '', /list a is rolled back in 1 s/);
  await host.pass(1);
  assert.deepEqual([host.inForce, undone, lists.status()?.state], [[A], ['a'], 'ok']);
  assert.deepEqual((await host.start()).entries('a'), [{ list: 'a', entry: A }]);
  assert.deepEqual(filesOf(host), ['a.list', 'imports.json', 'surroundings.json']);
});

for (const [outcome, expected] of [
  ['confirm', []],
  ['undo', [A]],
] as const)
  test(`a pending deletion survives a restart, and ends with ${outcome}`, async (context) => {
    const { host, lists } = await startHost(context);
    await lists.add('a', [A]);
    await lists.delete('a', 'all', { rollbackSeconds: 10 });
    const next = await host.start();
    assert.deepEqual([host.inForce, next.status()?.state], [[], 'warning']);
    assert.deepEqual(await next.store.endPending(outcome), ['a']);
    assert.deepEqual([host.inForce, await next.store.endPending(outcome)], [expected, []]);
    await host.pass(10);
    await host.start();
    assert.deepEqual(host.inForce, expected);
  });

test('a pending deletion is undone by the next agent, and a change whose time is over never gets into force', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  await lists.delete('a', 'all', { rollbackSeconds: 10 });
  const next = await host.start();
  await host.pass(10);
  assert.deepEqual(host.inForce, [A]);
  await next.add('b', [B], { rollbackSeconds: 10 });
  host.clock.uptime += 10;
  await host.start();
  assert.deepEqual([host.inForce, [...host.stored.all.keys()]], [[A], ['a']]);
});

test('a host has at most 64 lists and 32 ranges of ports, but can always delete a list', async (context) => {
  const { host, lists } = await startHost(context);
  const ports = Array.from({ length: 16 }, (_, at) => at + 1).join();
  await lists.add('a', [A], { ports });
  await assert.rejects(lists.add('b', [A], { ports: '80' }), /more than 32 ports/);
  for (let at = 1; at < 64; at++) host.stored.remember(`list${at}`, { entries: entriesOf(B), scope: {} });
  await assert.rejects(lists.add('b', [A]), FULL);
  await lists.delete('b', 'all');
  await lists.exempt('add', [C]);
  await lists.add('a', [C.replace('3', '4')], { ports });
});

test('the status warns of a host that is nearly full, and a change beyond the limit is refused', async (context) => {
  const { host, lists } = await startHost(context);
  const words = new Uint32Array(6 * MAX_ENTRIES);
  for (let at = 0; at < MAX_ENTRIES; at++) words.set([0, 0, MAPPED, 0x1e00_0000 + at, 128, FOREVER], 6 * at);
  host.stored.remember('large', { entries: new Entries(words), scope: { inbound: true } });
  await assert.rejects(lists.add('a', [A]), { ...FULL, message: /1048576 addresses/ });
  assert.equal(lists.status()?.state, 'warning');
  assert.match(lists.status()?.message ?? '', /list; nearly full: 1048576 of 1048576 addresses, [^;]*$/);
});

test('the status names the devices with XDP, and warns only if none has it', async (context) => {
  const { host, lists } = await startHost(context);
  const [native, refused] = [
    { device: 'eth0', refusal: undefined },
    { device: 'wg0', refusal: 'no driver' },
  ];
  const statuses = [[], [native], [native, refused], [refused]].map((drivers) => {
    host.dropper.drivers = drivers;
    return `${lists.status()?.state}: ${lists.status()?.message}`;
  });
  assert.deepEqual(statuses, [
    'ok: 0 entries in 0 lists',
    'ok: 0 entries in 0 lists; XDP on eth0',
    'ok: 0 entries in 0 lists; XDP on eth0; tc instead of XDP on wg0: no driver',
    'warning: 0 entries in 0 lists; tc instead of XDP on wg0: no driver',
  ]);
});

test('exemptions that cannot be saved are one warning', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  obstruct(host, '_exempt.list');
  await lists.exempt('add', [B]);
  assert.equal(lists.status()?.message?.match(/not saved yet/g)?.length, 1);
});

test('surroundings that cannot be saved are tried until that works', async (context) => {
  const { host, lists } = await startHost(context);
  await lists.add('a', [A]);
  const free = obstruct(host, 'surroundings.json');
  await lists.add('a', [B]);
  await host.pass(60);
  free();
  await host.pass(600);
  assert.deepEqual([lists.store.unsaved, filesOf(host)], [undefined, ['a.list', 'surroundings.json']]);
});
