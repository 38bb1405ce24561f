/** The limits and times of queries to one server, and the sockets that they keep open. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:dgram';
import { EventEmitter } from 'node:events';
import { test, type TestContext } from 'node:test';
import { ALLOWED, describeResponse, queryFor, responseTo } from './dns.test-support.ts';
import { responseCode, withId } from './message.ts';
import { Upstreams } from './upstreams.ts';

/** Delivers datagrams at once, so that a test can also show that none was sent. */
class Port extends EventEmitter {
  readonly sent: Buffer[] = [];
  server: string | undefined;
  sendError: Error | undefined;
  isClosed = false;

  connect(_port: number, server: string): void {
    this.server = server;
  }

  send(message: Buffer, done: (error?: Error) => void): void {
    assert.equal(this.isClosed, false);
    this.sent.push(message);
    done(this.sendError);
  }

  close(): void {
    assert.equal(this.isClosed, false);
    this.isClosed = true;
  }

  answer(at: number): void {
    this.emit('message', responseTo(this.sent[at]!));
  }
}

function open(context: TestContext) {
  const state = { now: 0, hasEnded: false };
  const [ports, replies]: [Port[], Buffer[]] = [[], []];
  const openPort = (): Socket => {
    if (state.hasEnded) throw new Error('the container has ended');
    return ports[ports.push(new Port()) - 1] as EventEmitter as Socket;
  };
  const upstreams = new Upstreams({ port: 53, open: openPort, clock: { now: () => state.now } });
  context.after(() => upstreams.close());
  const send = (name: string, { id = 1, client = 'a', rules = ALLOWED } = {}): void =>
    upstreams.send(queryFor(name, { id }), {
      client,
      server: 'server',
      rules,
      reply: (response) => replies.push(response),
    });
  const ask: typeof send = (...given) => {
    send(...given);
    ports.at(-1)?.emit('connect');
  };
  return { upstreams, state, ports, replies, send, ask, closed: () => ports.map(({ isClosed }) => isClosed) };
}

test('a query is repeated at most every 100 ms, and duplicates of its answer do not close the port', (context) => {
  const { state, ports, ask, closed, replies } = open(context);
  const counts = [0, 99, 100, 199, 200].map((now) => {
    state.now = now;
    ask('a');
    return ports[0]!.sent.length;
  });
  for (let copy = 0; copy < 20; copy++) ports[0]!.answer(0);
  assert.deepEqual([counts, replies.length, closed()], [[1, 1, 2, 2, 3], 5, [false]]);
});

test('the 16th wrong answer closes a port, however short it is, and its questions can be asked again', (context) => {
  const { ports, ask, closed, replies } = open(context);
  ask('a');
  for (let wrong = 0; wrong < 15; wrong++)
    ports[0]!.emit('message', ports[0]!.sent[0]!.subarray(0, wrong % 12));
  assert.deepEqual([closed(), replies], [[false], []]);
  ports[0]!.emit('message', Buffer.alloc(0));
  ports[0]!.emit('error', new Error('a late error'));
  ask('a');
  assert.deepEqual([closed(), ports[1]!.sent.length, replies], [[true, false], 1, []]);
});

test('an answer counts only on the port of its query, and an error without a question only with its ID', (context) => {
  const { state, ports, ask, replies } = open(context);
  ask('a');
  state.now = 100;
  ask('b');
  const [query] = ports[0]!.sent as [Buffer];
  ports[1]!.emit('message', responseTo(query));
  const error = Buffer.from('000081010000000000000000', 'hex');
  ports[0]!.emit('message', withId(error, query.readUInt16BE() ^ 1));
  assert.equal(replies.length, 0);
  ports[0]!.emit('message', withId(error, query.readUInt16BE()));
  assert.deepEqual(replies.map(responseCode), [1]);
});

test('a former port is closed after its last answer, its last renewal, or ten seconds', (context) => {
  const { upstreams, state, ports, ask, closed } = open(context);
  for (const [now, name] of [
    [0, 'a'],
    [0, 'b'],
    [100, 'renewed'],
    [200, 'lost'],
  ] as const) {
    state.now = now;
    ask(name);
  }
  ports[0]!.answer(0);
  assert.deepEqual(closed(), [false, false, false]);
  ports[0]!.answer(1);
  state.now = 3_100;
  ask('renewed');
  assert.deepEqual(closed(), [true, true, false, false]);
  state.now = 10_200;
  ask('last');
  ports[4]!.answer(0);
  assert.deepEqual(closed(), [true, true, true, false, false]);
  upstreams.close();
  assert.deepEqual(closed(), [true, true, true, true, true]);
});

test('the oldest of more than 256 waiting clients, and of more than 1,024 open queries, get no answer', (context) => {
  const { ports, ask, replies } = open(context);
  for (let id = 0; id <= 256; id++) ask('a', { id });
  ports[0]!.answer(0);
  assert.deepEqual([replies.length, replies.splice(0)[0]!.readUInt16BE()], [256, 1]);
  for (let at = 0; at <= 1024; at++) ask(`n${at}`);
  for (const at of [1, 2]) ports[0]!.answer(at);
  assert.deepEqual(replies.map(describeResponse), ['n1 198.51.100.1']);
});

test("a client with other rules gets its own answer, and each container its own port at the host's present server", (context) => {
  const { ports, ask, replies } = open(context);
  const learned: string[] = [];
  ask('a');
  ask('a', { rules: { ...ALLOWED, onAnswer: (name) => void learned.push(name) } });
  for (const at of [0, 1]) ports[0]!.answer(at);
  assert.deepEqual([replies.length, learned], [2, ['a']]);
  ask('a', { client: 'b' });
  ask('a', { rules: { ...ALLOWED, movedTo: 'present' } });
  assert.deepEqual(
    ports.map(({ server }) => server),
    ['server', 'server', 'present'],
  );
});

test('a query that cannot be sent fails at once, and those behind it are not sent on the closed socket', (context) => {
  const { ports, send, replies, closed } = open(context);
  for (const name of ['a', 'b']) send(name);
  assert.equal(ports[0]!.sent.length, 0, 'before the socket is connected');
  ports[0]!.sendError = new Error('no route');
  ports[0]!.emit('connect');
  assert.deepEqual([replies.map(describeResponse), closed()], [['a SERVFAIL', 'b SERVFAIL'], [true]]);
});

test('a query is dropped while no socket can be opened, and the next one is sent', (context) => {
  const { state, ports, ask } = open(context);
  state.hasEnded = true;
  ask('a');
  state.hasEnded = false;
  ask('a');
  assert.deepEqual(
    ports.map(({ sent }) => sent.length),
    [1],
  );
});

test('the sockets for a server are closed ten seconds after the last query', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const { ask, closed } = open(context);
  ask('a');
  context.mock.timers.tick(9_999);
  assert.deepEqual(closed(), [false]);
  context.mock.timers.tick(1);
  ask('a');
  context.mock.timers.tick(10_000);
  assert.deepEqual(closed(), [true, true]);
});

test('a response that the rules withhold reaches no waiting client', (context) => {
  const { ask, ports, replies } = open(context);
  const rules = { ...ALLOWED, withholds: () => true };
  for (const id of [1, 2]) ask('git.example', { id, rules });
  ports[0]!.answer(0);
  assert.deepEqual(
    replies.map((reply) => `${reply.readUInt16BE()} ${describeResponse(reply)}`),
    ['1 git.example NXDOMAIN', '2 git.example NXDOMAIN'],
  );
});
