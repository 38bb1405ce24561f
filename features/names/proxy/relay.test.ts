import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { mock, test } from 'node:test';
import { UDP } from '../../../base/core/index.ts';
import { describeResponse, queryFor, record, responseTo, TYPE } from './dns.test-support.ts';
import { HEADER } from './message.ts';
import { MAX_RELAYED, Relay } from './relay.ts';

test("a container's unanswered queries replace only its own, and each socket is released", () => {
  const released: string[] = [];
  const relay = new Relay((client) => ({
    socket: Object.assign(new EventEmitter(), { connect: () => {}, send: () => {}, close: () => {} }),
    release: () => void released.push(client),
  }));
  const server = { address: '192.0.2.1', port: 53 };
  for (const address of ['quiet', ...Array.from({ length: MAX_RELAYED + 1 }, () => 'busy')])
    relay.send(Buffer.alloc(HEADER), { client: { address, port: 1 }, server, protocol: UDP }, () => {});
  assert.deepEqual(released, ['busy']);
  relay.close();
  assert.equal(released.length, MAX_RELAYED + 2);
});

const ENDS = {
  client: { address: '10.0.0.2', port: 1 },
  server: { address: '192.0.2.1', port: 53 },
  protocol: UDP,
} as const;

/** Relays a query through a socket that sends nothing. */
function relayed(query: Buffer) {
  const socket = Object.assign(new EventEmitter(), { connect: () => {}, send: mock.fn(), close: mock.fn() });
  const [replies, release] = [[] as Buffer[], mock.fn()];
  new Relay(() => ({ socket, release })).send(query, ENDS, (response) => void replies.push(response));
  return { socket, replies, release: release.mock };
}

test('the client gets the response unchanged, and the socket is released once', () => {
  const query = queryFor('a.example');
  const { socket, replies, release } = relayed(query);
  socket.emit('connect');
  assert.equal(socket.send.mock.calls[0]?.arguments[0], query);
  socket.emit('message', responseTo(query));
  assert.deepEqual(
    [replies, release.callCount(), socket.close.mock.callCount()],
    [[responseTo(query)], 1, 1],
  );
  socket.emit('error', new Error('closed'));
  assert.equal(release.callCount(), 1);
});

test('a response that is too large for a datagram is truncated, and a failure of the socket gives SERVFAIL', () => {
  const query = queryFor('a.example');
  const [large, failed] = [relayed(query), relayed(query)];
  large.socket.emit('message', responseTo(query, [record(TYPE.TXT, Buffer.alloc(2_000))]));
  assert.equal(large.replies[0]?.length, query.length);
  failed.socket.emit('error', new Error('unreachable'));
  assert.deepEqual(failed.replies.map(describeResponse), ['a.example SERVFAIL']);
});

test('the query of a container that has ended is dropped', () => {
  new Relay(() => undefined).send(queryFor('a.example'), ENDS, () => assert.fail('nobody can answer'));
});

test("an answer does not take the container's other queries out of the count", () => {
  const [sockets, release] = [[] as EventEmitter[], mock.fn()];
  const relay = new Relay(() => {
    const socket = Object.assign(new EventEmitter(), { connect: () => {}, send: () => {}, close: () => {} });
    sockets.push(socket);
    return { socket, release };
  });
  const query = queryFor('a.example');
  for (let count = 0; count < 2; count++) relay.send(query, ENDS, () => {});
  sockets[0]!.emit('message', responseTo(query));
  relay.close();
  assert.equal(release.mock.callCount(), 2);
});
