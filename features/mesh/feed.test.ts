import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { Listeners, monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { Link } from '../../cluster/index.ts';
import { Feed } from './feed.ts';
import { dial, listen } from './link.ts';
import { messageFields } from './member.ts';
import { added, addressOf, HOST_RECORD, removed, US } from './peer.test-support.ts';
import { PeerRecords } from './peer-records.ts';
import type { Change } from './records.ts';
import type { Beat } from './session.ts';

const WAIT_MS = 60_000;
const SILENT = ['192.0.2.9:2379'];
const LINKS = Array.from({ length: 150 }, (_, at) => at);

async function until(isTrue: () => boolean): Promise<void> {
  for (const end = performance.now() + WAIT_MS; !isTrue(); await sleep(5))
    assert.ok(performance.now() < end, `timeout: ${isTrue.toString()}`);
}

/** A host of the other cluster, which sends what the test wants. */
class Remote {
  readonly link: Link;
  readonly received: Partial<Record<string, unknown>>[] = [];
  isClosed = false;
  #answered = 0;

  constructor(link: Link) {
    this.link = link;
    // the feed ignores this type, but ends a link that is silent
    const timer = setInterval(() => link.send({ type: 'later' }), 500);
    void this.#read().finally(() => {
      clearInterval(timer);
      this.isClosed = true;
    });
  }

  count(type: string): number {
    return this.received.filter((message) => message['type'] === type).length;
  }

  /** Waits for the next subscription, and answers it. */
  async serve(changes: readonly Change[], isComplete = true): Promise<void> {
    await until(() => this.count('subscribe') > this.#answered);
    this.#answered++;
    this.link.send({ type: 'begin' });
    this.change(changes);
    this.link.send({ type: 'end', isComplete });
  }

  change(changes: readonly unknown[]): void {
    for (let at = 0; at < changes.length; at += 100)
      this.link.send({ type: 'changes', changes: changes.slice(at, at + 100) });
  }

  async #read(): Promise<void> {
    try {
      for await (const message of this.link.messages(WAIT_MS)) this.received.push(messageFields(message));
    } catch {
      // a reset is an end too
    }
  }
}

async function start(context: TestContext, own: Change[] = []) {
  const records = new PeerRecords(US);
  const feed = new Feed({
    records,
    isSilent: () => false,
    beat: () => ({ node: 'own' }),
    snapshot: () => own,
    onFarewell: async () => {},
  });
  const server = await listen(0, { secretOf: () => US.secret, accept: (_, link) => feed.add(link) });
  context.after(async () => {
    feed.close();
    await once(server.close(), 'close');
  });
  const connect = async (node: string, silentStore?: string[]): Promise<Remote> => {
    const { port } = server.address() as AddressInfo;
    const link = await dial({ address: '127.0.0.1', port }, { kind: 'peer', name: US.name }, US.secret);
    assert.ok(link instanceof Link);
    const remote = new Remote(link);
    link.send({ type: 'beat', node, silentStore });
    await until(() => feed.linked().has(node));
    return remote;
  };
  const assertHas = (...numbers: number[]): void =>
    assert.deepEqual([...records.containers.keys()].toSorted(), numbers.map(addressOf));
  return { records, feed, connect, assertHas };
}

test('records come from one host, stay when it is lost, and the next snapshot deletes what is gone', async (context) => {
  const { records, feed, connect, assertHas } = await start(context);
  const [one, two] = [await connect('one'), await connect('two')];
  two.change([added(9)]);
  await one.serve([['host/one', HOST_RECORD], added(1), added(2)]);
  one.change([removed(1), added(3)]);
  await until(() => records.containers.has(addressOf(3)));
  one.link.close();
  await until(() => two.count('subscribe') === 1);
  assertHas(2, 3);
  assert.equal(feed.source, undefined);
  await two.serve([added(3), added(4)]);
  await until(() => feed.source?.node === 'two');
  assertHas(3, 4);
  assert.equal(records.hosts.size, 0);
});

test('a host without etcd deletes nothing, and gives way to one with it', async (context) => {
  const { records, feed, connect, assertHas } = await start(context);
  records.apply([added(1)]);
  const one = await connect('one', SILENT);
  await one.serve([added(2)], false);
  await until(() => feed.source !== undefined);
  assertHas(1, 2);
  const two = await connect('two');
  await two.serve([added(2)]);
  await until(() => feed.source?.node === 'two' && one.count('unsubscribe') === 1);
  assertHas(2);
});

test('the records are read again when the etcd of their source answers', async (context) => {
  const { records, feed, connect } = await start(context);
  const one = await connect('one', SILENT);
  await one.serve([added(1)], false);
  await until(() => feed.source !== undefined);
  one.link.send({ type: 'beat', node: 'one' });
  await one.serve([]);
  await until(() => records.containers.size === 0);
});

test('bad records are ignored with a reason, and the others of their message count', async (context) => {
  const { records, connect, assertHas } = await start(context);
  const notified: string[] = [];
  records.onChange.add((_, addresses) => notified.push(...addresses));
  const one = await connect('one');
  await one.serve([added(1), added(2)]);
  for (const message of [[], { type: 7 }, { type: 'changes', changes: 'all' }, { type: 'end' }])
    one.link.send(message);
  const outside = ['container/10.221.0.1\u001B[2J', added(0)[1]];
  one.change([
    outside,
    null,
    7,
    [],
    [7],
    ['__proto__', {}],
    ['later/kind', {}],
    ['host/one', 7],
    added(2, { identity: 1 }),
    added(3),
  ]);
  await until(() => notified.includes(addressOf(3)));
  assertHas(1, 3);
  assert.equal(
    records.problem,
    'container 10.221.0.1?[2J is ignored, like others: its address is not in the range of that cluster',
  );
  one.change([[outside[0]], ['host/one'], added(2)]);
  await until(() => records.containers.size === 3);
  assert.equal(records.problem, undefined);
});

test('a link ends after a bad beat, a message that is too long, or a snapshot that nobody wants', async (context) => {
  const { feed, connect, assertHas } = await start(context);
  await (await connect('source')).serve([added(1)]);
  const messages = [{ type: 'beat', node: '\n' }, { text: 'x'.repeat(2 << 20) }, { type: 'begin' }];
  for (const [at, message] of messages.entries()) {
    const remote = await connect(`host${at}`);
    remote.link.send(message);
    await until(() => remote.isClosed);
  }
  await until(() => feed.source?.node === 'source');
  assertHas(1);
});

test('the agent keeps running during a flood of messages', async (context) => {
  const { records, connect } = await start(context);
  const one = await connect('one');
  await one.serve([]);
  const seenAt: number[] = [];
  records.onChange.add(() => {
    if (records.containers.size === 1) setImmediate(() => seenAt.push(records.containers.size));
    for (const end = performance.now() + 12; performance.now() < end;);
  });
  for (let number = 0; number < 20; number++) one.change([added(number)]);
  await until(() => records.containers.size === 20);
  assert.deepEqual(seenAt, [1]);
});

test('a host beyond the limit is read when there is room', async (context) => {
  const { records, feed, connect } = await start(context);
  const hosts = Array.from({ length: 1_025 }, (_, number): Change => [`host/h${number}`, HOST_RECORD]);
  const one = await connect('one');
  await one.serve(hosts);
  await until(() => feed.source !== undefined);
  assert.equal(records.problem, 'host h1024 is ignored: that cluster has more than 1024');
  one.change([['host/h0']]);
  await until(() => records.hasRoomAgain);
  feed.beat();
  await one.serve(hosts.slice(1));
  await until(() => records.hosts.has('h1024'));
  assert.deepEqual([records.problem, records.hasRoomAgain], [undefined, false]);
});

test('only subscribers get records, and a large snapshot makes the next one wait for a beat', async (context) => {
  const own = Array.from({ length: 50_000 }, (_, number) => removed(number));
  const { feed, connect } = await start(context, own);
  const [one, two] = [await connect('one'), await connect('two')];
  one.link.send({ type: 'subscribe' });
  await until(() => one.count('end') === 1);
  two.link.send({ type: 'subscribe' });
  two.link.send({ type: 'beat', node: 'waiting' });
  await until(() => feed.linked().has('waiting'));
  feed.publish([added(1)]);
  feed.beat();
  await until(() => two.count('end') === 1 && one.count('changes') === 501);
  assert.deepEqual(
    two.received.slice(0, 3).map(({ type }) => type),
    ['beat', 'beat', 'begin'],
  );
  assert.equal(two.count('changes'), 500);
});

test('a message with many changes is applied in parts, in their order', async (context) => {
  const { records, feed, connect } = await start(context);
  const apply = context.mock.method(records, 'apply');
  const changes = Array.from({ length: 60 }, (_, at) => added(at + 1));
  await (await connect('one')).serve([...changes, removed(1)], false);
  await until(() => feed.source !== undefined);
  assert.deepEqual(
    apply.mock.calls.map(({ arguments: [part] }) => part.length),
    [25, 25, 11],
  );
  assert.equal(records.containers.size, 59);
});

/** Returns a feed with more links than it beats on at once, and the messages on them. Each message takes 1 ms. */
async function withManyLinks(context: TestContext) {
  const own: Beat = { node: 'own' };
  const sent: { link: number; message: object }[] = [];
  const [broken, closed] = [new Set<number>(), new Set<number>()];
  context.mock.method(monotonicClock, 'now', () => sent.length);
  const feed = new Feed({
    records: new PeerRecords(US),
    isSilent: () => false,
    beat: () => own,
    snapshot: () => [],
    onFarewell: async () => {},
  });
  for (const link of LINKS) {
    const messages = async function* (): AsyncGenerator {
      yield { type: 'beat', node: `host${link}`, everySeconds: 30 };
      await new Promise(() => {});
    };
    const send = (message: unknown): void => {
      if (broken.has(link)) throw new Error('the link is broken');
      sent.push({ link, message: message as object });
    };
    const close = (): void => void closed.add(link);
    const rest = { buffered: 0, onTraffic: new Listeners(), limitSilence: () => {}, keepAlive: () => {} };
    feed.add(Object.assign(sketchOf<Link>({ send, close, ...rest }), { messages }));
  }
  await until(() => feed.linked().size === LINKS.length);
  sent.length = 0;
  return { feed, own, sent, broken, closed };
}

test('the beats on many links are spread over turns of the event loop, and each link gets one', async (context) => {
  const { feed, sent } = await withManyLinks(context);
  feed.beat();
  const counts = [sent.length];
  for (let before = sent.length; before < LINKS.length; before = sent.length) {
    await nextTurn();
    counts.push(sent.length - before);
  }
  assert.equal(Math.max(...counts), 10);
  assert.deepEqual(
    sent.map(({ link }) => link),
    LINKS,
  );
});

test('a changed beat reaches all of many links, although the next second begins before their turn', async (context) => {
  const { feed, own, sent } = await withManyLinks(context);
  feed.beat();
  await until(() => sent.length === LINKS.length);
  own.silentStore = SILENT;
  feed.beat();
  feed.beat();
  await until(() => sent.filter(({ message }) => 'silentStore' in message).length === LINKS.length);
});

test('a link on which a beat fails is closed, and the links after it get theirs', async (context) => {
  const { feed, sent, broken, closed } = await withManyLinks(context);
  broken.add(7);
  feed.beat();
  await until(() => sent.length === LINKS.length - 1);
  assert.deepEqual([...closed], [7]);
});

/** Returns a feed with links that only have this many megabytes in their buffers, and the positions of the closed ones. */
function withBuffers(megabytes: number[]) {
  const closed: number[] = [];
  const feed = new Feed({
    records: new PeerRecords(US),
    isSilent: () => false,
    beat: () => ({ node: 'own' }),
    snapshot: () => [],
    onFarewell: async () => {},
  });
  const add = (size: number, at: number): void => {
    const rest = { onTraffic: new Listeners(), limitSilence: () => {}, keepAlive: () => {}, send: () => {} };
    const link = sketchOf<Link>({ ...rest, buffered: size << 20, close: () => void closed.push(at) });
    const messages = async function* (): AsyncGenerator {
      yield await new Promise(() => {});
    };
    feed.add(Object.assign(link, { messages }));
  };
  megabytes.forEach(add);
  return { feed, closed, add };
}

test('if the buffers of all links have more than 128 MB, the fullest ones are closed', () => {
  for (const [megabytes, expected] of [
    [[15, 15, 15], []],
    [[15, ...Array.from({ length: 9 }, () => 14), 1], [0]],
  ] as const) {
    const { feed, closed } = withBuffers([...megabytes]);
    feed.beat();
    assert.deepEqual(closed, expected);
    feed.close();
  }
});

test('a link beyond the limit is closed, and so is one that arrives after the end', () => {
  const full = withBuffers(Array.from({ length: 2_049 }, () => 0));
  assert.deepEqual(full.closed, [2_048]);
  full.feed.close();
  const { feed, closed, add } = withBuffers([]);
  feed.close();
  add(0, 0);
  assert.deepEqual([closed, feed.hasLinks], [[0], false]);
});
