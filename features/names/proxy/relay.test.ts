import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { UDP } from '../../../base/core/index.ts';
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
