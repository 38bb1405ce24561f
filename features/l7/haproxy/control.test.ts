import assert from 'node:assert/strict';
import { once } from 'node:events';
import { renameSync } from 'node:fs';
import type { Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { until } from '../../../base/core/wait.test-support.ts';
import { ManualSupervisor } from '../../../base/process/process.test-support.ts';
import { ask, busyKeys, Control, followRing, KeptControl, processId } from './control.ts';
import { ReplacedLogs } from './replaced.ts';
import { Runtime, serveSocket } from './runtime.test-support.ts';

const NEVER = new AbortController().signal;

function answering(context: TestContext, answers: Record<string, string>): Promise<string> {
  return serveSocket(context, (socket) =>
    socket.once('data', (command) => socket.end(answers[String(command).trim()] ?? '')),
  );
}

test('reads the ID of the process and the keys of busy clients', async (context) => {
  const socket = await answering(context, {
    'show info': 'Name: HAProxy\nPid: 42\n',
    'show table clients data.conn_cur ge 5':
      '# table\n0x1: key=::ffff:10.0.0.1 use=5\n0x2: key=fd00::1 use=6\n',
  });
  assert.deepEqual(
    [await processId(socket), await busyKeys(socket, 'clients', 5)],
    [42, ['10.0.0.1', 'fd00::1']],
  );
});

test('a command with a signal ends when that aborts', async (context) => {
  const abort = new AbortController();
  const socket = await serveSocket(context, (peer) => peer.once('data', () => (abort.abort(), peer.end())));
  await assert.rejects(ask(socket, 'show info', abort.signal), { name: 'AbortError' });
});

test("the error of a command has HAProxy's answer, unless that could quote a payload", async (context) => {
  const runtime = await Runtime.start(context);
  const cases: [command: string, expected: RegExp, reason: string][] = [
    ['wrong', /^$/, 'Unknown command'],
    ['wrong <<\nhush\n', /^$/, 'wrong failed'],
    ['add map a <<\nhush\n', /Success/, 'no answer'],
  ];
  for (const [command, expected, reason] of cases)
    await assert.rejects(
      runtime.control((control) => control.expect(command, expected)),
      { code: 'PROXY_FAILED', message: `change the rules of HAProxy: ${reason}` },
    );
});

test('a command fails if HAProxy closes the connection, and the connection ends with its owner', async (context) => {
  await assert.rejects(
    new Control(await answering(context, {})).ask('show info'),
    /it has closed the connection/,
  );
  let closed: Promise<unknown> | undefined;
  const control = new Control(
    await serveSocket(context, (peer) => {
      closed = once(
        peer.on('data', () => peer.write('\n> ')),
        'close',
      );
    }),
  );
  await control.ask('show info');
  control[Symbol.dispose]();
  await closed;
});

test('commands that do not wait for each other share one write, and each gets its own answer', async (context) => {
  const reads: string[] = [];
  const socket = await serveSocket(context, (peer) =>
    peer.on('data', (chunk) => {
      reads.push(String(chunk));
      peer.write(String(chunk).toUpperCase().replaceAll('\n', '\n\n> '));
    }),
  );
  const control = new Control(socket);
  context.after(() => control[Symbol.dispose]());
  await control.ask('a');
  assert.deepEqual(await Promise.all([control.ask('b'), control.ask('c')]), ['B', 'C']);
  assert.deepEqual(reads, ['prompt\n', 'a\n', 'b\nc\n']);
  const unanswered = [control.ask('d'), control.ask('e')];
  control[Symbol.dispose]();
  await Promise.all([...unanswered, control.ask('f')].map((each) => assert.rejects(each, /has closed/)));
});

test("a large map is sent in commands that fit into HAProxy's buffer", async (context) => {
  const runtime = await Runtime.start(context);
  const lines = [15_000, 15_000, 15_000, 40_000, 1].map((length, at) => String(at).repeat(length));
  const commands = await runtime.control((control) => control.replaceMap('a.map', lines));
  assert.deepEqual([runtime.maps.get('a.map'), commands.length], [lines, 2 + 4]);
});

test('reports each whole line of the log once, however it is cut into reads', async (context) => {
  const lines = Array.from({ length: 9_000 }, (_, at) => `line number ${at}`);
  const socket = await answering(context, { 'show events ring -w': `${lines.join('\n')}\nincomplete` });
  const reported: string[] = [];
  await followRing(socket, 'ring', NEVER, (batch) => reported.push(...batch));
  assert.deepEqual(reported, lines);
});

test('an error in the report of a line ends the reading of the log with that error', async (context) => {
  const socket = await answering(context, { 'show events ring -w': 'a\n' });
  await assert.rejects(
    followRing(socket, 'ring', NEVER, () => assert.fail('bug')),
    /bug/,
  );
});

/** Follows the log of a process with the ID 42, which has one connection and is not stopping yet. */
async function followReplaced(context: TestContext, pid: number) {
  const state = {
    info: 'Pid: 42\nCurrConns: 1\nStopping: 0',
    asked: 0,
    peers: [] as Socket[],
    lines: [] as string[],
  };
  const socket = await serveSocket(context, (peer) => {
    state.peers.push(peer);
    peer.on('data', (command) => {
      if (command.includes('show events')) peer.write('earlier\n');
      if (command.includes('show info') && ++state.asked > 0)
        peer.write(`Name: HAProxy\n${state.info}\n\n> `);
    });
  });
  const supervisor = new ManualSupervisor();
  const logs = new ReplacedLogs(supervisor);
  await logs.follow(socket, pid, (lines) => state.lines.push(...lines));
  const untilClosed = (): Promise<void> =>
    until('both are closed', () => state.peers.filter(({ closed }) => closed).length === 2);
  return { state, supervisor, logs, untilClosed };
}

test('the log of a replaced process is read until it is stopping and has no connections', async (context) => {
  const { state, supervisor, untilClosed } = await followReplaced(context, 42);
  const task = supervisor.tick();
  for (const info of [
    'CurrConns: 0\nStopping: 0',
    'CurrConns: 1\nStopping: 1',
    'CurrConns: 0\nStopping: 1',
  ]) {
    const { asked } = Object.assign(state, { info });
    await until('it is asked again', () => state.asked > asked);
  }
  state.peers[0]?.write('last\n');
  await Promise.all([task, untilClosed()]);
  assert.deepEqual(state.lines, ['earlier', 'last']);
});

test('the connections to a replaced process are closed if it is another one, if it ends, and when the agent does', async (context) => {
  const other = await followReplaced(context, 4);
  await other.untilClosed();
  const ending = await followReplaced(context, 42);
  ending.state.peers[1]?.removeAllListeners('data').end();
  await Promise.all([ending.supervisor.tick(), ending.untilClosed()]);
  const closing = await followReplaced(context, 42);
  await Promise.all([closing.logs.close(), closing.untilClosed()]);
  assert.deepEqual([other.supervisor.tasks.size, closing.supervisor.tasks.size], [0, 0]);
});

test('updates share a connection until one fails, HAProxy ends it, or process or socket are replaced', async (context) => {
  const peers: Socket[] = [];
  const serve = (peer: Socket): unknown => peers.push(peer.on('data', () => peer.write('\n> ')));
  const socket = await serveSocket(context, serve);
  const kept = new KeptControl();
  context.after(() => kept.close());
  let last: Control | undefined;
  const connectionsAfterUpdate = async (): Promise<number> => {
    await kept.use(socket, async (control) => void (await (last = control).ask('show fd 0')));
    return peers.length;
  };
  assert.deepEqual([await connectionsAfterUpdate(), await connectionsAfterUpdate()], [1, 1]);
  await assert.rejects(
    kept.use(socket, async (control) => void (await control.expect('show fd 0', /other/))),
    /no answer/,
  );
  assert.equal(last?.hasEnded, true);
  assert.equal(await connectionsAfterUpdate(), 2);
  peers[1]!.end();
  await until('the end has arrived', () => last?.hasEnded === true);
  assert.equal(await connectionsAfterUpdate(), 3);
  kept.close();
  assert.equal(await connectionsAfterUpdate(), 4);
  renameSync(await serveSocket(context, serve), socket);
  assert.equal(await connectionsAfterUpdate(), 5);
});
