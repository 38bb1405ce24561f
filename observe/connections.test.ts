import assert from 'node:assert/strict';
import test from 'node:test';
import { CtState } from '../bpf/index.ts';
import { ConnectionLog } from './connections.ts';
import type { FlowEvent } from './event.ts';
import { sampleEvent } from './sample.test-support.ts';

const [VERDICT, TRACE] = [5, 4];
const [INGRESS, EGRESS] = [1, 2];

function open() {
  const state = { now: 1_000, name: '' };
  const log = new ConnectionLog({
    now: () => state.now,
    describeRequest: () => [],
    describe: ({ source, destination }, direction) =>
      destination === '10.0.0.9'
        ? undefined
        : {
            ...{ subject: 'web', isService: true, selector: {}, networks: ['shop'] },
            peer: state.name || (direction === 'egress' ? destination : source),
          },
  });
  const add = (change: Partial<FlowEvent>): void =>
    log.add(sampleEvent({ type: VERDICT, direction: EGRESS, reason: 0, ...change }));
  const list = (since = 0): string[] =>
    log.since(since).map(({ direction, peer, protocol, port }) => `${direction} ${peer} ${protocol} ${port}`);
  return { state, log, add, list };
}

test('keeps one entry for repeated connections, with the time of the last one', () => {
  const { state, add, list } = open();
  for (const sourcePort of [40_000, 40_001])
    add({ destination: '10.0.0.2', destinationPort: 80, sourcePort });
  add({ destination: '10.0.0.2', destinationPort: 80, type: TRACE });
  add({ destination: '10.0.0.9', destinationPort: 80 });
  add({ destination: '10.0.0.4', destinationPort: 80, reason: 133 });
  state.now = 5_000;
  add({ direction: INGRESS, source: '10.0.0.3', destinationPort: 81, protocol: 17 });
  assert.deepEqual(list(), ['egress 10.0.0.2 6 80', 'ingress 10.0.0.3 17 81']);
  assert.deepEqual(list(2_000), ['ingress 10.0.0.3 17 81']);
  add({ destination: '10.0.0.2', destinationPort: 80 });
  assert.equal(list(2_000).length, 2);
});

test('ignores replies, and protocols without ports', () => {
  const { add, list } = open();
  add({ destination: '10.0.0.2', ctState: CtState.CT_REPLY });
  add({ destination: '10.0.0.2', protocol: 1 });
  assert.deepEqual(list(), []);
});

test('limits its size and the number of events per second', () => {
  const { state, log, add } = open();
  for (let port = 1; port <= 10_010; port++) add({ destination: '10.0.0.2', destinationPort: port });
  assert.equal(log.since(0).length, 10_000);
  assert.equal(log.since(0)[0]?.port, 11);
  const ready = Array.from({ length: 3_000 }, () => log.countEvent()).filter(Boolean);
  assert.equal(ready.length, 2_000);
  state.now += 1_000;
  assert.equal(log.countEvent(), true);
});

test('clients outside are one entry, and a busy container replaces its own entries', () => {
  const { log, add, list } = open();
  add({ sourceEndpoint: 7, destination: '10.0.0.7', destinationPort: 80 });
  for (const source of ['192.0.2.1', '192.0.2.2']) add({ direction: INGRESS, source, sourceIdentity: 2 });
  assert.equal(log.since(0).length, 2);
  for (let port = 1; port <= 10_010; port++) add({ sourceEndpoint: 8, destinationPort: port });
  assert.ok(list().includes('egress 10.0.0.7 6 80'));
});

test('containers that have one address after each other are different peers', () => {
  const { state, add, list } = open();
  for (const name of ['migrate', 'backup']) {
    Object.assign(state, { name, now: state.now + 300 });
    add({ direction: INGRESS, source: '10.0.0.3', destinationPort: 80 });
  }
  assert.deepEqual(list(), ['ingress migrate 6 80', 'ingress backup 6 80']);
});
