/** HAProxy's engine with a process that only seems to start, and a control socket that the test answers. */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { parseRequest } from '../../../policy/index.ts';
import type { EngineOptions, RequestRecord, Slot } from '../engine.ts';
import { isRunning, ProxyProcess, workFolder } from '../../../base/process/index.ts';
import { idleProcess, ManualSupervisor, recordingLog } from '../../../base/process/process.test-support.ts';
import { token, TOKEN } from './changes.ts';
import { SOCKET } from './config.ts';
import { Control } from './control.ts';
import { EXAMPLE_SLOTS, PEM } from './example.test-support.ts';
import { openHaproxy } from './haproxy.ts';
import { McpStreams } from './mcp-streams.ts';
import { serveSocket } from './runtime.test-support.ts';

const [PLAIN, , CHANGING, TLS] = EXAMPLE_SLOTS as [Slot, Slot, Slot, Slot];
const [PROXY, CHECKER] = ['the HTTP proxy', 'the checker of request bodies'];

function slotFor(request: string): Slot {
  const layers = [[{ rule: 1, match: parseRequest(request).http![0]! }]];
  return { number: 1, kind: 'http', egress: { filter: { kind: 'http', layers }, isAudited: false } };
}

function withNames(...names: string[]): Slot {
  const resolved = names.map((name) => ({ name, addresses: ['192.0.2.1'], certificate: PEM }));
  return { ...TLS, sites: [{ ...TLS.sites![0]!, names: resolved }] };
}

function logLine(time: number, path: string, { slot = '1', port = 4000, notes = '-' } = {}): string {
  const ends = ['10.0.0.1', port, '10.0.0.2', 80];
  const request = ['HTTP/1.1', 'GET', '{api|}', notes, path];
  return `${['http', time, slot, 'Aai2', '-', ...ends, '+0', 200, ...request].join('\t')}\n`;
}

/** Replaces what a `ProxyProcess` does to the host. `events` has each start and close, with the name of the process. */
function simulateProcesses(context: TestContext) {
  const ready = new Set<ProxyProcess>();
  const state = { events: [] as string[], isReady: true, checkerStart: Promise.resolve() };
  const { prototype } = ProxyProcess;
  context.mock.getter(prototype, 'isReady', () => state.isReady);
  context.mock.method(prototype, 'write', function (this: ProxyProcess, name: string, text: string) {
    writeFileSync(this.path(name), text);
  });
  context.mock.method(prototype, 'start', async function (this: ProxyProcess) {
    state.events.push(`start ${this.name}`);
    if (this.name === CHECKER) await state.checkerStart;
    if (!ready.has(this)) this.onReady.emit();
    ready.add(this);
  });
  context.mock.method(prototype, 'close', async function (this: ProxyProcess) {
    state.events.push(`close ${this.name}`);
  });
  return state;
}

async function setUp(context: TestContext, more: Partial<EngineOptions> = {}) {
  const [folder, supervisor, log] = [temporaryFolder(), new ManualSupervisor(), recordingLog()];
  const processes = simulateProcesses(context);
  /** The answers on new connections, by a word of their command, and the number of commands that fail next. */
  const haproxy = { events: '', clients: '', slots: '', failures: 0, commands: [] as string[] };
  const socket = await serveSocket(context, (connection) =>
    connection.setEncoding('utf8').on('data', (command: string) => {
      const word = (['events', 'clients', 'slots'] as const).find((each) => command.includes(each));
      connection.end(word === undefined ? '' : haproxy[word]);
    }),
  );
  mkdirSync(workFolder(folder));
  symlinkSync(socket, `${workFolder(folder)}/${SOCKET}`);
  for (const method of ['ask', 'expect'] as const)
    context.mock.method(Control.prototype, method, async (command: string) => {
      if (haproxy.failures-- > 0) throw new Error('it has closed the connection');
      haproxy.commands.push(command);
      return '';
    });
  const records: RequestRecord[] = [];
  const open = () => {
    const engine = openHaproxy({
      ...{ folder, supervisor, log, namespace: '', recordsValues: false, threads: 1, maxFiles: 100_000 },
      ...{ roots: () => PEM, find: () => ({ path: 'haproxy', version: '3.2' }), ...more },
    });
    engine.onRequest.add((record) => records.push(record));
    return engine;
  };
  const run = async (word: string): Promise<void> => {
    const task = [...supervisor.tasks].findLast(({ name }) => name.startsWith(word))!;
    await task.run(new AbortController().signal, () => undefined);
  };
  return { engine: open(), open, run, folder, supervisor, log, processes, haproxy, records };
}

const pathsOf = (records: RequestRecord[]): unknown[] =>
  records.splice(0).map(({ request }) => request.kind === 'http' && request.path);

test('the next agent reports only the requests that were not reported, after a close and after a crash', async (context) => {
  const { engine, open, run, haproxy, records } = await setUp(context);
  const next = async (time: number, path: string) => {
    const each = time === 1 ? engine : open();
    await each.apply([PLAIN]);
    haproxy.events += logLine(time, path);
    await run('read');
    assert.deepEqual(pathsOf(records), [path]);
    return each;
  };
  await (await next(1, '/a')).close();
  await next(2, '/b');
  await run('check');
  await next(3, '/c');
});

test('lines that HAProxy has dropped are counted as lost, and other lines without a request are ignored', async (context) => {
  const { engine, run, haproxy, records } = await setUp(context);
  const lost: number[] = [];
  engine.onLost.add((count) => lost.push(count));
  await engine.apply([PLAIN]);
  haproxy.events = `3 events dropped\nanother line\n${logLine(1, '/a')}`;
  await run('read');
  assert.deepEqual([lost, pathsOf(records)], [[3], ['/a']]);
});

test('only a denied call whose client waits for it has its streams ended', async (context) => {
  const { engine, run, haproxy } = await setUp(context);
  const end = context.mock.method(McpStreams.prototype, 'end', async () => {}).mock;
  await engine.apply([PLAIN]);
  haproxy.events = logLine(1, '/a') + logLine(2, '/mcp', { notes: token(TOKEN.stream, 'a') });
  await run('read');
  assert.deepEqual(
    end.calls.map((call) => call.arguments[1]?.time),
    [2],
  );
});

test('a client that connects often makes the engine due, and so does a new process', async (context) => {
  const { engine, run, haproxy } = await setUp(context, { identityAt: () => 'app' });
  await engine.apply([PLAIN]);
  assert.equal(engine.isDue, false);
  for (let port = 1; port <= 8; port++) haproxy.events += logLine(1, '/', { slot: '513/a.example', port });
  await run('read');
  assert.equal(engine.isDue, true);
  await engine.apply([PLAIN]);
  assert.equal(engine.isDue, false);
  engine.process?.onReady.emit();
  assert.equal(engine.isDue, true);
});

test('a limit of connections is a problem while it is reached, and is logged when that begins', async (context) => {
  const { engine, run, haproxy, log } = await setUp(context);
  await engine.apply([PLAIN]);
  const problems = [];
  for (const [clients, slots] of [
    ['', ''],
    ['0x1: key=::ffff:10.0.0.1 use=1', ''],
    ['', '0x1: key=1 use=1'],
    ['', ''],
  ]) {
    Object.assign(haproxy, { clients, slots });
    await run('check');
    problems.push(engine.problem?.match(/of 10\.0\.0\.1|for a set of rules/)?.[0]);
  }
  assert.deepEqual(problems, [undefined, 'of 10.0.0.1', 'for a set of rules', undefined]);
  assert.match(log.lines.join('\n'), /^the HTTP proxy refuses connections of 10\.0\.0\.1, which has \d+$/);
});

test('each change of a slot reaches the process, and the same slots need no command', async (context) => {
  const { engine, haproxy } = await setUp(context);
  const [egress, ingress] = [slotFor('GET /a').egress!, slotFor('GET /b').egress!];
  const other = { ...PLAIN, number: 9 };
  const isLoaded = async (...slots: Slot[]): Promise<boolean> => {
    await engine.apply([other, ...slots]);
    return haproxy.commands.splice(0).length > 0;
  };
  for (const change of [{}, { number: 2 }, { number: 2, egress }, { number: 2, egress, ingress }]) {
    const slot = { ...PLAIN, ...change };
    assert.deepEqual([await isLoaded(slot), await isLoaded(slot)], [true, false], Object.keys(change).join());
  }
  assert.deepEqual([await isLoaded(), await isLoaded({ ...PLAIN, number: 10 })], [true, true]);
});

test('only a further header to change replaces the process, which gets all maps and certificates again', async (context) => {
  const { engine, haproxy, processes, supervisor } = await setUp(context);
  await engine.apply([withNames('a.example')]);
  const first = engine.process!;
  const loaded = haproxy.commands.splice(0).filter((command) => /^(prepare map|new ssl cert) /.test(command));
  await engine.apply([withNames('a.example')]);
  assert.equal(engine.process, first);
  await engine.apply([withNames('a.example'), CHANGING]);
  assert.notEqual(engine.process, first);
  assert.match(readFileSync(first.path('haproxy.cfg'), 'utf8'), /x-tenant/);
  assert.deepEqual(
    loaded.filter((command) => !haproxy.commands.includes(command)),
    [],
  );
  assert.deepEqual(
    [processes.events.filter((event) => event.startsWith('close')), supervisor.tasks.size],
    [[`close ${PROXY}`], 2],
  );
});

test('a further name is loaded without a check of the process, unless that is not ready or does not answer', async (context) => {
  const { engine, haproxy, processes } = await setUp(context);
  const names = ['a.example'];
  await engine.apply([withNames(...names)]);
  const startsFor = async (name: string): Promise<number> => {
    processes.events.length = 0;
    names.push(name);
    await engine.apply([withNames(...names)]);
    assert.ok(haproxy.commands.some((command) => command.includes(name)));
    return processes.events.length;
  };
  assert.equal(await startsFor('b.example'), 0);
  haproxy.failures = 1;
  assert.equal(await startsFor('c.example'), 1);
  processes.isReady = false;
  assert.equal(await startsFor('d.example'), 1);
});

test('rules that the process does not take are tried six times, with pauses', async (context) => {
  const { engine, haproxy, processes } = await setUp(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  syncBuiltinESMExports();
  context.after(() => (context.mock.timers.reset(), syncBuiltinESMExports()));
  haproxy.failures = Infinity;
  const failed = assert.rejects(engine.apply([PLAIN]), /it has closed the connection/);
  for (let attempts = 1; attempts <= 6; attempts++) {
    await turn();
    assert.equal(processes.events.length, attempts);
    context.mock.timers.tick(1_000);
  }
  await failed;
});

test('the checker starts once, with the first rule on bodies, and that update waits for it', async (context) => {
  const { engine, processes } = await setUp(context);
  await engine.apply([PLAIN, { ...TLS, sites: [] }]);
  assert.equal(engine.helper?.name, undefined);
  let resolve = (): void => {};
  processes.checkerStart = new Promise((started) => void (resolve = started));
  const slots = [slotFor('/mcp tool a'), { ...PLAIN, number: 2 }];
  const applied = engine.apply(slots).then(() => 'applied');
  assert.equal(await Promise.race([applied, turn('waiting')]), 'waiting');
  resolve();
  await applied;
  await engine.apply(slots);
  await engine.close();
  assert.deepEqual(
    processes.events.filter((event) => event.endsWith(CHECKER)),
    [`start ${CHECKER}`, `close ${CHECKER}`],
  );
});

test('the checker starts in the background for an expected name, and the first site waits for that start', async (context) => {
  const { engine, processes } = await setUp(context, { expected: () => new Map([['a.example', PEM]]) });
  let resolve = (): void => {};
  processes.checkerStart = new Promise((started) => void (resolve = started));
  await engine.apply([]);
  const { helper } = engine;
  const applied = engine.apply([withNames('a.example')]).then(() => 'applied');
  assert.equal(await Promise.race([applied, turn('waiting')]), 'waiting');
  resolve();
  await applied;
  assert.deepEqual([helper?.name, engine.helper === helper], [CHECKER, true]);
});

test('a stop ends the tasks and the process', async (context) => {
  const { engine, folder, supervisor } = await setUp(context);
  await engine.apply([PLAIN]);
  const { record } = idleProcess(context, folder);
  await engine.stop();
  assert.deepEqual([engine.process, supervisor.tasks.size, isRunning(record)], [undefined, 0, false]);
});
