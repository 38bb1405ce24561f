import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import {
  CONNECTIONS_PER_CLIENT,
  FIRST_PORT,
  Peer,
  produceFrame,
  responseTo,
  slotOf,
} from '../../features/l7/kafka.test-support.ts';
import { until } from '../lab/run.ts';
import type { Result } from '../lab/run.ts';
import { BROKER, CLIENT6, CLIENTS, KafkaRig, PORT } from './kafka-rig.ts';

const PRODUCER = slotOf([{ role: 'produce', topic: 'topic1' }], 0);
const CONSUMER = slotOf([{ role: 'consume', topic: 'topic1' }], 1);
const TLS_HELLO = Buffer.from('160301020001', 'hex');

async function readFrame(peer: Peer): Promise<Buffer | undefined> {
  const head = await peer.peek(4);
  return head.length < 4 ? undefined : peer.read(4 + head.readUInt32BE());
}

/** Responds to each frame with its correlation ID, after `ready`. Returns the frames and the clients' addresses. */
async function startBroker(rig: KafkaRig, { address = BROKER[4], ready = Promise.resolve() } = {}) {
  const seen = { frames: [] as Buffer[], clients: [] as string[] };
  const respond = async (socket: Socket): Promise<void> => {
    const peer = new Peer(socket);
    seen.clients.push(socket.remoteAddress!);
    for (let frame = await readFrame(peer); frame !== undefined; frame = await readFrame(peer)) {
      seen.frames.push(frame);
      await ready;
      await peer.write(Buffer.concat([Buffer.from([0, 0, 0, 4]), frame.subarray(8, 12)]));
    }
    socket.end();
  };
  await rig.serve((socket) => void respond(socket), address);
  return seen;
}

/** Resolves to what happens to a Produce. */
async function produce(peer: Peer, topic: string, size = 10): Promise<string> {
  const request = produceFrame(topic, { size });
  await peer.write(request);
  const response = await readFrame(peer);
  if (response === undefined) return 'closed';
  if (response.length === 8) return 'passed';
  return /"error":(\d+)/.exec(JSON.stringify(responseTo(request, response)))![1]!;
}

test('after `catchUp`, a request that was just denied has been reported', async () => {
  await using rig = await KafkaRig.start();
  await Promise.all([startBroker(rig), rig.engine.apply([PRODUCER])]);
  const peer = new Peer(rig.connect());
  for (let count = 1; count <= 5; count++) {
    assert.notEqual(await produce(peer, 'topic2'), 'passed');
    await rig.engine.catchUp(new AbortController().signal);
    assert.equal(rig.records.length, count);
  }
});

test('with kcat, one service produces to a topic, another consumes it in a group, and all else is rejected', async () => {
  await using rig = await KafkaRig.start();
  await Promise.all([rig.startMock(), rig.engine.apply([PRODUCER, CONSUMER])]);
  const kcat = (place: 'client0' | 'client1' | 'broker', words: string, input = ''): Promise<Result> =>
    rig.attempt(place, ['kcat', '-b', `${BROKER[4]}:${PORT}`, ...words.split(' ')], { input });
  assert.equal((await kcat('broker', '-P -t topic2', 'secret\n')).code, 0);
  assert.equal((await kcat('client0', '-P -t topic1', 'hello\n')).code, 0);

  const [consumed, listed, ...rejected] = await Promise.all([
    kcat('client1', '-G readers -X auto.offset.reset=earliest -c 1 topic1'),
    kcat('client0', '-L'),
    kcat('client0', '-P -t topic2', 'forged\n'),
    kcat('client1', '-P -t topic1', 'forged\n'),
    kcat('client0', '-C -t topic1 -o 0 -c 1'),
    kcat('client1', '-C -t topic2 -c 1'),
  ]);
  assert.equal(consumed.stdout, 'hello\n');
  assert.deepEqual(listed.stdout.match(/topic "\w+"/g), ['topic "topic1"']);
  for (const { stdout, stderr } of rejected) {
    assert.match(stderr, /Topic authorization failed/);
    assert.equal(stdout, '');
  }
  assert.equal((await kcat('broker', '-C -t topic1 -e -X fetch.wait.max.ms=10')).stdout, 'hello\n');
  const commit = rig.records.find(({ request }) => request.kind === 'kafka' && request.apiKey === 8);
  assert.deepEqual(
    [commit?.verdict, commit?.client.address, commit?.server],
    ['allowed', CLIENTS[1], { address: BROKER[4], port: PORT }],
  );
});

test('Kafka denials keep the order of responses, the broker gets no byte of them, and a half-close loses nothing', async () => {
  await using rig = await KafkaRig.start();
  const seen = await startBroker(rig, { address: BROKER[6] });
  await rig.engine.apply([PRODUCER]);
  const requests = [
    produceFrame('topic1', { correlation: 1, size: 3 << 20 }),
    produceFrame('topic2', { correlation: 2, size: 3 << 20 }),
    produceFrame('topic2', { correlation: 3, acks: 0 }),
    produceFrame('topic1', { correlation: 4 }),
    produceFrame('topic2', { correlation: 5 }),
  ];
  const client = new Peer(rig.connect('client0', BROKER[6]));
  client.socket.end(Buffer.concat(requests));
  const order: number[] = [];
  for (let frame = await readFrame(client); frame !== undefined; frame = await readFrame(client))
    order.push(frame.readInt32BE(4));
  assert.deepEqual(order, [1, 2, 4, 5]);
  assert.ok(Buffer.concat(seen.frames).equals(Buffer.concat([requests[0]!, requests[3]!])));
  assert.deepEqual(seen.clients, [CLIENT6]);
});

test('the Kafka proxy applies new rules to open connections, outlives its engine, and is restarted with its rules', async () => {
  await using rig = await KafkaRig.start();
  await startBroker(rig);
  await rig.engine.apply([PRODUCER, CONSUMER]);
  const [client, other] = [new Peer(rig.connect()), new Peer(rig.connect('client1'))];
  assert.deepEqual([await produce(client, 'topic1'), await produce(client, 'topic2')], ['passed', '29']);
  await until('the records arrive', async () => rig.records.length === 2);

  await rig.engine.close();
  assert.equal(await produce(client, 'topic1'), 'passed');
  await rig.openEngine().apply([slotOf([{ topic: 'topic2' }])]);
  assert.deepEqual([await produce(client, 'topic1'), await produce(client, 'topic2')], ['29', 'passed']);
  assert.equal(await produce(other, 'topic1'), 'closed');
  await until('each request is recorded or counted', async () => rig.records.length + rig.lost === 5);

  process.kill(await rig.proxyPid(), 'SIGKILL');
  await until(
    'the proxy is restarted',
    async () => (await produce(new Peer(rig.connect()), 'topic2')) === 'passed',
  );
  assert.equal(await produce(new Peer(rig.connect()), 'topic1'), '29');
  assert.match(rig.engine.problem ?? '', /restarted/);
});

test('a Kafka proxy that is stopped relays the response to a request in progress', async () => {
  await using rig = await KafkaRig.start();
  let release = (): void => undefined;
  const seen = await startBroker(rig, { ready: new Promise((resolve) => (release = resolve)) });
  await rig.engine.apply([PRODUCER]);
  const result = produce(new Peer(rig.connect()), 'topic1');
  await until('the broker has the request', async () => seen.frames.length === 1);
  const stopped = rig.engine.stop();
  await until('the listeners are closed', async () => Number.isNaN(await rig.proxyPid()));
  release();
  assert.equal(await result, 'passed');
  await stopped;
});

test('TLS passes a Kafka slot only while its rules allow everything, and a refusal has a reason', async () => {
  await using rig = await KafkaRig.start();
  await rig.serve((socket) => socket.pipe(socket));
  await rig.engine.apply([slotOf([{}])]);
  const tunnel = new Peer(rig.connect());
  await tunnel.write(TLS_HELLO);
  assert.deepEqual(await tunnel.read(TLS_HELLO.length), TLS_HELLO);

  await rig.engine.apply([PRODUCER]);
  assert.equal(await tunnel.read(1), undefined);
  for (const bytes of [TLS_HELLO, Buffer.from('06400001', 'hex')]) {
    const refused = new Peer(rig.connect());
    await refused.write(bytes);
    assert.equal(await refused.read(1), undefined);
  }
  await until('the records arrive', async () => rig.records.length === 3);
  assert.match(rig.records[1]!.reason!, /uses TLS/);
  assert.match(rig.records[2]!.reason!, /larger than 100 MiB/);
});

test('a Kafka client that uses up its connections and its memory does not affect another', async () => {
  await using rig = await KafkaRig.start();
  const seen = await startBroker(rig);
  await rig.engine.apply([PRODUCER, slotOf([{ role: 'produce' }], 1)]);
  const unfinished = Buffer.from('06400000', 'hex'); // 100 MiB
  for (let count = 0; count < CONNECTIONS_PER_CLIENT; count++) rig.connect().write(unfinished);
  await until('all are connected', async () => seen.clients.length === CONNECTIONS_PER_CLIENT);
  await once(rig.connect().resume(), 'end');
  assert.equal(await produce(new Peer(rig.connect('client1')), 'topic1', 1 << 20), 'passed');
  await until('the refusal is recorded', async () =>
    rig.records.some(({ reason, direction }) => reason?.includes('too many') && direction === 'ingress'),
  );
});

test('the requests that the Kafka proxy has served without an agent are counted as lost', async () => {
  await using rig = await KafkaRig.start();
  await startBroker(rig);
  await rig.engine.apply([PRODUCER]);
  await rig.engine.close();
  const client = new Peer(rig.connect());
  for (let count = 0; count < 256; count++) await produce(client, 'topic2');
  await rig.openEngine().apply([PRODUCER]);
  await until('each request is counted or recorded', async () => rig.lost + rig.records.length === 256);
  assert.ok(rig.lost >= 128);
});

test('a Kafka client may open further connections after it has closed others, and a removed slot no longer listens', async () => {
  await using rig = await KafkaRig.start();
  await startBroker(rig);
  await rig.engine.apply([PRODUCER]);
  for (let count = 0; count < CONNECTIONS_PER_CLIENT + 1; count++) {
    const client = new Peer(rig.connect());
    assert.equal(await produce(client, 'topic1'), 'passed');
    client.socket.end();
  }
  await rig.engine.apply([]);
  assert.equal(await rig.proxyPid(), Number.NaN);
  await rig.engine.apply([PRODUCER]);
  assert.equal(await produce(new Peer(rig.connect()), 'topic1'), 'passed');
});

test('a Kafka proxy that hangs with its old rules is replaced before new ones count as applied', async () => {
  await using rig = await KafkaRig.start();
  await startBroker(rig);
  await rig.engine.apply([PRODUCER]);
  process.kill(await rig.proxyPid(), 'SIGSTOP');
  await rig.engine.apply([slotOf([{ topic: 'topic2' }])]);
  assert.equal(await produce(new Peer(rig.connect()), 'topic2'), 'passed');
});

test('new rules do not count as applied if the Kafka proxy cannot listen for them', async () => {
  await using rig = await KafkaRig.start();
  await rig.engine.apply([PRODUCER]);
  const port = FIRST_PORT + CONSUMER.number;
  rig.background('proxy', [
    process.execPath,
    '-e',
    `require('node:net').createServer().listen(${port}, '::1')`,
  ]);
  await until('the port is taken', async () =>
    (await rig.attempt('proxy', ['ss', '-ltnH'])).stdout.includes(`:${port}`),
  );
  await assert.rejects(rig.engine.apply([PRODUCER, CONSUMER]), { code: 'PROXY_FAILED' });
});
