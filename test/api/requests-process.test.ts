/** What only HAProxy has: its process and its limits. test/conformance has the tests for every engine. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { findHaproxy, stopProxyProcess } from '../../features/l7/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { isLong, longTest } from '../support/long.ts';
import {
  CLIENT,
  httpSide,
  httpSlot,
  OTHER_CLIENT,
  pathOf,
  portOf,
  ProxyRig,
  requestText,
  SERVER,
  type Talk,
  until,
} from './requests-rig.ts';

enterOwnNamespace();
const [SLOT, OTHER] = [1, 2];
const rig = await ProxyRig.start([SLOT, OTHER]);
after(() => rig[Symbol.asyncDispose]());
const held: ServerResponse[] = [];
for (const slot of [SLOT, OTHER])
  await rig.serve(
    slot,
    createServer(({ url }, response) => (url === '/held' ? held.push(response) : response.end())),
  );

const allow = (path: string): Promise<void> => rig.engine.apply([httpSlot(SLOT, { path })]);
const statuses = async (talk: Talk): Promise<number[]> => [
  await talk.status('GET /a'),
  await talk.status('GET /b'),
];

async function hold(): Promise<{ talk: Talk; response: ServerResponse }> {
  const talk = rig.connect(SLOT).send(requestText('GET /held'));
  return { talk, response: await until('the request', () => held.pop()) };
}

test('runs with only CAP_NET_RAW, in at most 30 MB, and out of the reach of other processes of its user', async () => {
  await allow('/a');
  const status = readFileSync(`/proc/${rig.pids[0]}/status`, 'utf8');
  const field = (name: string): string => new RegExp(`^${name}:\\s+(\\S+)`, 'm').exec(status)?.[1] ?? '';
  assert.deepEqual(
    ['CapEff', 'CapPrm', 'CapBnd'].map((name) => BigInt(`0x${field(name)}`)),
    [8192n, 8192n, 8192n],
  );
  assert.deepEqual([field('Uid'), field('NoNewPrivs')], ['65527', '1']);
  assert.ok(Number(field('RssAnon')) < 30_000, field('RssAnon'));
  const socket = join(rig.folder, 'work/control.sock');
  assert.ok(existsSync(socket));
  assert.equal(spawnSync('test', ['-e', socket], { uid: 65_527, gid: 65_527 }).status, 1);
});

test('loads the largest patterns, and reports an entry that is too large without affecting others', async () => {
  const large = '([ab][cd]){490}';
  const headerMatches = ['a', 'b', 'c'].map((name) => ({ name, regex: large }));
  const wide = { path: `/${'\\W'.repeat(500)}` };
  const slot = httpSlot(
    SLOT,
    { path: `/${large}` },
    { path: `/x${large}` },
    wide,
    wide,
    wide,
    { headerMatches },
    { path: '/last' },
  );
  await rig.engine.apply([slot]);
  const talk = rig.connect(SLOT);
  for (const [path, rule] of Object.entries({
    [`/x${'ac'.repeat(490)}`]: 2,
    [`/${'-'.repeat(500)}`]: 3,
    '/last': 7,
  })) {
    assert.equal(await talk.status(`GET ${path}`), 200);
    assert.equal((await rig.record((record) => pathOf(record) === path)).rule, rule);
  }
  assert.match(rig.engine.problem ?? '', /rule 6 allows nothing/);
});

test('gives a request the old rules or the new ones in all its steps, with several threads', async () => {
  // Each version denies /b, in another layer. The slow pattern leaves time for a change between two steps.
  const both = [{ path: '(.*x.*x.*y)?/[ab]' }, { path: '/.*' }];
  const layers = [both, both, [{ path: '/a.*' }]];
  const change = (round: number): Promise<void> => {
    const ingress = httpSide(...(round % 2 === 0 ? layers : layers.toReversed()));
    return rig.engine.apply([{ number: SLOT, kind: 'http', ingress }]);
  };
  await change(0);
  assert.ok(readdirSync(`/proc/${rig.pids[0]}/task`).length >= 4);
  const [seen, done] = [new Set<string>(), new AbortController()];
  const clients = ['/a', '/b', '/b', '/b'].map(async (path) => {
    const talk = rig.connect(SLOT);
    while (!done.signal.aborted) seen.add(`${path} ${await talk.status(`GET ${path}${'x'.repeat(60)}`)}`);
  });
  for (let round = 1; round < (isLong ? 500 : 20); round++) await change(round);
  done.abort();
  await Promise.all(clients);
  assert.deepEqual([...seen].toSorted(), ['/a 200', '/b 403']);
});

test('denies everything and reports it if a side has five layers', async () => {
  await rig.engine.apply([{ number: SLOT, kind: 'http', egress: httpSide([{}], [{}], [{}], [{}], [{}]) }]);
  assert.equal(await rig.connect(SLOT).status('GET /'), 403);
  assert.match(rig.engine.problem ?? '', /at most 4/);
});

test('counts the records that a blocked agent has missed, and serves meanwhile', async () => {
  await allow('/a');
  await rig.connect(SLOT).status('GET /first');
  await rig.record((record) => pathOf(record) === '/first');
  rig.records.length = 0;
  const url = `http://${SERVER}:${portOf(SLOT)}/${'x'.repeat(1900)}[1-2000]`;
  const { stdout } = spawnSync('curl', ['-s', '--noproxy', '*', url], { encoding: 'utf8' });
  assert.equal(stdout, 'Access denied\r\n'.repeat(2000));
  const talk = rig.connect(SLOT);
  let sent = 2000;
  await until('the count', async () => (sent++, await talk.status('GET /a'), rig.lost > 0));
  await until('all records', () => rig.records.length + rig.lost === sent);
});

test('replaces a process with another configuration, which finishes its requests', async () => {
  await allow('/held|/a');
  const [waiting, [old]] = [[await hold(), await hold(), await hold()], rig.pids];
  await rig.reopen({ maxFiles: 2164 });
  await allow('/b');
  assert.deepEqual([await statuses(rig.connect(SLOT)), rig.pids.length], [[403, 200], 2]);
  for (const { talk, response } of waiting) {
    rig.records.length = 0;
    response.end();
    assert.equal((await talk.response()).status, 200);
    await rig.engine.catchUp(new AbortController().signal);
    assert.ok(rig.records.map(pathOf).includes('/held'), "the old process's log is read too");
  }
  await until('the end of the old process', () => !rig.pids.includes(old!));
});

test('`catchUp` waits for the log of a process whose replacement has just begun', async () => {
  await allow('/a');
  await rig.connect(SLOT).status('GET /first');
  await rig.record((record) => pathOf(record) === '/first');
  // The reader pauses after a line, so the next one is still unread when the replacement begins.
  spawnSync('curl', ['-s', '--noproxy', '*', `http://${SERVER}:${portOf(SLOT)}/last`]);
  const old = rig.engine.process;
  const headerMatches = [{ name: 'X-Further', value: '1', mismatch: 'ADD' as const }];
  const applied = rig.engine.apply([httpSlot(SLOT, { headerMatches })]);
  while (rig.engine.process === old) await nextTurn();
  await rig.engine.catchUp(new AbortController().signal);
  const paths = rig.records.map(pathOf);
  await applied;
  assert.ok(paths.includes('/last'));
});

longTest('replaces a process whose control socket was deleted', async () => {
  await allow('/a');
  const before = rig.pids;
  rmSync(join(rig.folder, 'work', 'control.sock'));
  await allow('/b');
  assert.deepEqual(await statuses(rig.connect(SLOT)), [403, 200]);
  assert.ok(rig.pids.some((pid) => !before.includes(pid)));
  await allow('/c');
  assert.equal(await rig.connect(SLOT).status('GET /c'), 200);
  await rig.record((record) => pathOf(record) === '/c');
  await stopProxyProcess(rig.folder);
});

test('limits the connections of one address and of one slot, and serves the others', async () => {
  await rig.reopen({ maxFiles: 2164 });
  const talks: Talk[] = [];
  const fill = async (slot: number, from: string): Promise<number> => {
    for (let count = 0; ; count++) {
      talks.push(rig.connect(slot, from));
      if ((await talks.at(-1)?.status('GET /')) !== 200) return count;
    }
  };
  const second = '10.1.0.4';
  spawnSync('ip', ['address', 'add', `${second}/24`, 'dev', 'eth0']);
  await rig.engine.stop(); // ends the connections of other tests
  await rig.engine.apply([httpSlot(SLOT, {}), httpSlot(OTHER, {})]);
  const counts: number[] = [];
  for (const address of [CLIENT, second]) counts.push(await fill(SLOT, address));
  talks.push(rig.connect(OTHER, OTHER_CLIENT));
  assert.deepEqual([counts, await talks.at(-1)?.status('GET /')], [[40, 6], 200]);
  await until('the report', () => /refuses connections of 10\./.test(rig.engine.problem ?? ''));
  for (const talk of talks) talk.socket.destroy();
  await until('a free connection', async () => (await rig.connect(SLOT).status('GET /')) === 200);
});

test('does not signal another process that has the ID of a former proxy', async (context) => {
  const other = spawn('sleep', ['60']);
  context.after(() => other.kill());
  const record = { pid: other.pid, birth: 'earlier', signature: '', stopSignal: 'SIGTERM' };
  writeFileSync(join(rig.folder, `${other.pid}.pid`), JSON.stringify(record));
  await stopProxyProcess(rig.folder);
  assert.deepEqual([rig.pids, other.signalCode], [[], null]);
});

test('says how to install HAProxy if it is missing, too old or without PCRE', () => {
  const problems = ['', 'HAProxy version 2.4.22', 'HAProxy version 3.0.1'].map((output, at) => {
    const folder = join(rig.folder, `bin${at}`);
    mkdirSync(folder);
    if (output !== '') writeFileSync(join(folder, 'haproxy'), `#!/bin/sh\necho ${output}`, { mode: 0o755 });
    return JSON.stringify(findHaproxy([folder]));
  });
  for (const [at, what] of ['not installed', 'version 2.4.22', 'without PCRE'].entries())
    assert.match(problems[at] ?? '', new RegExp(`${what}.*apt-get install haproxy`));
});

test('refuses HAProxy 3.3, and names the versions that work', () => {
  const folder = join(rig.folder, 'bin3.3');
  mkdirSync(folder);
  const script = '#!/bin/sh\necho HAProxy version 3.3.0; echo Built with PCRE2 version';
  writeFileSync(join(folder, 'haproxy'), script, { mode: 0o755 });
  assert.match(
    JSON.stringify(findHaproxy([folder])),
    /"problem":.*version 3\.3\.0.*install HAProxy 3\.0, 3\.2 or 3\.4/,
  );
});

test('a failed start has the alerts of HAProxy, whatever it prints after them', async () => {
  const path = join(temporaryFolder(), 'haproxy');
  const lines = [
    '[NOTICE] (1) : version',
    '[ALERT]    (1) : config : a fault',
    `[WARNING] (1) : ${'w'.repeat(600)}`,
  ];
  writeFileSync(path, `#!/bin/sh\ncat >&2 <<END\n${lines.join('\n')}\nEND\nexit 1`, { mode: 0o755 });
  chmodSync(dirname(path), 0o755);
  await rig.reopen({ find: () => ({ path, version: '9.9' }) });
  await assert.rejects(allow('/a'), { message: 'start the HTTP proxy: config : a fault' });
  await rig.reopen();
});
