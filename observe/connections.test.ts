import assert from 'node:assert/strict';
import test from 'node:test';
import { CtState } from '../bpf/index.ts';
import type { Answer } from './connections.ts';
import { ConnectionLog } from './connections.ts';
import type { FlowEvent } from './event.ts';
import { sampleEvent } from './sample.test-support.ts';

const [VERDICT, TRACE] = [5, 4];
const [INGRESS, EGRESS] = [1, 2];

function open() {
  const state = { now: 1_000, name: '', answer: 'accepted' as Answer };
  const log = new ConnectionLog({
    now: () => state.now,
    describeRequest: () => [],
    answerOf: () => state.answer,
    describe: ({ source, destination, sourceEndpoint }, direction) =>
      destination === '10.0.0.9'
        ? undefined
        : {
            ...{ subject: `web${sourceEndpoint}`, isService: true, selector: {}, networks: ['shop'] },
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

test('ignores replies, late packets, and protocols without ports', () => {
  const { add, list } = open();
  add({ destination: '10.0.0.2', ctState: CtState.CT_REPLY });
  add({ destination: '10.0.0.2', protocol: 1 });
  add({ destination: '10.0.0.2', ctState: CtState.CT_NEW, tcpFlags: 0x11 });
  assert.deepEqual(list(), []);
});

test('records a connection only when its server has accepted it', () => {
  const { state, log, add, list } = open();
  const attempt = (answer: Answer, destinationPort: number, protocol = 6): void => {
    state.answer = answer;
    add({ destination: '10.0.0.2', destinationPort, protocol });
  };
  attempt('waiting', 1);
  attempt('failed', 2);
  attempt('accepted', 3, 17);
  state.answer = 'failed';
  log.checkAnswers();
  attempt('waiting', 4);
  assert.deepEqual(list(), ['egress 10.0.0.2 17 3']);
  attempt('accepted', 2);
  assert.deepEqual(list(), ['egress 10.0.0.2 17 3', 'egress 10.0.0.2 6 2', 'egress 10.0.0.2 6 4']);
});

test('UDP needs no answer, unless the server has refused such datagrams lately', () => {
  const { state, log, add, list } = open();
  for (const [answer, destinationPort] of [
    ['waiting', 1],
    ['failed', 2],
    ['waiting', 2],
  ] as const) {
    state.answer = answer;
    add({ destination: '10.0.0.2', destinationPort, protocol: 17 });
    state.now += 1_000;
    log.checkAnswers();
  }
  assert.deepEqual(list(), ['egress 10.0.0.2 17 1']);
});

test('limits its size and the number of events per second, and tells what is missing', () => {
  const { state, log, add } = open();
  let missed = 0;
  log.onMissed.add(() => void missed++);
  for (let count = 0; count < 3_000; count++) add({ destination: '10.0.0.2', destinationPort: 1 });
  assert.deepEqual([log.evictedUntil, missed], [0, 0]);
  for (let port = 2; port <= 10_010; port++) {
    state.now++;
    add({ destination: '10.0.0.2', destinationPort: port });
  }
  assert.equal(log.since(0).length, 10_000);
  assert.equal(log.since(0)[0]?.port, 11);
  assert.deepEqual([log.evictedUntil, missed], [1_009, 0]);
  state.now = 20_000;
  for (let port = 1; port <= 3_000; port++) add({ destination: '10.0.0.3', destinationPort: port });
  assert.equal(log.since(20_000).length, 2_000);
  assert.equal(missed, 1);
});

test('clients outside are one entry, and a busy container replaces its own entries', () => {
  const { state, log, add, list } = open();
  add({ sourceEndpoint: 7, destination: '10.0.0.7', destinationPort: 80 });
  for (const source of ['192.0.2.1', '192.0.2.2']) add({ direction: INGRESS, source, sourceIdentity: 2 });
  assert.equal(log.since(0).length, 2);
  for (let port = 1; port <= 10_010; port++, state.now++) add({ sourceEndpoint: 8, destinationPort: port });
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
