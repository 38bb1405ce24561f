/** What a feed sends and accepts on links in memory, whose other ends the test plays. */
import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Listeners, monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Link } from '../../cluster/index.ts';
import { Feed } from './feed.ts';
import { PeerRecords } from './peer-records.ts';
import { added, addressOf, US } from './peer.test-support.ts';
import { type Beat, Session } from './session.ts';

const SILENT = ['192.0.2.9:2379'];
const [BEGIN, END] = [{ type: 'begin' }, { type: 'end', isComplete: true }];
const changesOf = (...numbers: number[]) => ({
  type: 'changes',
  changes: numbers.map((each) => added(each)),
});

/** Another host. `steps` has the types of the messages to it, and what else happens to its link. */
class Remote {
  readonly incoming = new PassThrough({ objectMode: true });
  readonly steps: string[] = [];
  readonly link = sketchOf<Link>({
    buffered: 0,
    onTraffic: new Listeners(),
    messages: () => this.incoming,
    send: (message) => {
      const { type, isComplete } = message as { type: string; isComplete?: boolean };
      this.steps.push(isComplete === false ? 'partial end' : type);
    },
    keepAlive: (ms) => void this.steps.push(`keepalive ${ms}`),
    limitSilence: () => void this.steps.push('limit silence'),
    close: () => void this.steps.push('close'),
  });

  async send(...messages: object[]): Promise<void> {
    for (const message of messages) this.incoming.write(message);
    await nextTurn();
  }

  /** Returns the steps since the last call. */
  take(): string[] {
    return this.steps.splice(0);
  }
}

function openFeed(context: TestContext) {
  const world = { now: 0, own: { node: 'own' } as Beat, silent: new Set<string>() };
  context.mock.method(monotonicClock, 'now', () => world.now);
  const records = new PeerRecords(US);
  const feed = new Feed({
    records,
    isSilent: (node) => world.silent.has(node),
    beat: () => world.own,
    snapshot: () => [],
    onFarewell: async () => {},
  });
  const connect = async (node: string, fields = {}): Promise<Remote> => {
    const remote = new Remote();
    feed.add(remote.link);
    await remote.send({ type: 'beat', node, ...fields });
    remote.take();
    return remote;
  };
  const beat = async (): Promise<void> => {
    world.now += 1_000;
    feed.beat();
    await nextTurn();
    await nextTurn();
  };
  return { world, records, feed, connect, beat };
}

test('changes count only from the source, after its snapshot has begun, and until the feed is closed', async (context) => {
  const { records, feed, connect } = openFeed(context);
  const [one, two] = [await connect('one'), await connect('two')];
  await one.send(changesOf(1), BEGIN, changesOf(2), END);
  await two.send(changesOf(3));
  feed.close();
  await one.send(changesOf(4));
  assert.deepEqual([...records.containers.keys()], [addressOf(2)]);
});

test('a snapshot does not remove a record that it has again', async (context) => {
  const { records, connect } = openFeed(context);
  records.apply([added(1), added(2)]);
  await (await connect('one')).send(BEGIN, changesOf(1), END);
  assert.deepEqual([...records.containers.keys()], [addressOf(1)]);
});

test('a source without etcd is not asked again, and stays beside another one without etcd', async (context) => {
  const { feed, connect, beat } = openFeed(context);
  const one = await connect('one', { silentStore: SILENT });
  await one.send(BEGIN, { type: 'end', isComplete: false });
  const two = await connect('two', { silentStore: SILENT });
  await beat();
  assert.deepEqual([one.take(), two.take(), feed.source?.node], [['beat'], ['beat'], 'one']);
});

test('a source whose beats arrive each second stays, although the probes miss its host', async (context) => {
  const { world, feed, connect, beat } = openFeed(context);
  await (await connect('one')).send(BEGIN, END);
  await connect('two');
  world.silent.add('one');
  await beat();
  assert.equal(feed.source?.node, 'one');
});

test('an ended link leaves the list of linked hosts, which is the same object until then', async (context) => {
  const { feed, connect, beat } = openFeed(context);
  const [one, two] = [await connect('one'), await connect('two')];
  const linked = feed.linked();
  await two.send({ type: 'beat', node: 'two' });
  assert.equal(feed.linked(), linked);
  two.incoming.end();
  await nextTurn();
  await beat();
  assert.deepEqual([[...feed.linked()], one.take(), two.take()], [['one'], ['beat'], []]);
});

test('a closed feed sends no beats', async (context) => {
  const { feed, connect, beat } = openFeed(context);
  const one = await connect('one');
  feed.close();
  await beat();
  assert.deepEqual(one.take(), ['close']);
});

test('a link relies on keepalive while the other side wants a long interval, and on beats again afterwards', async (context) => {
  const one = await openFeed(context).connect('one');
  const stepsFor = async (everySeconds: unknown): Promise<string[]> => {
    await one.send({ type: 'beat', node: 'one', everySeconds });
    return one.take();
  };
  assert.deepEqual(await stepsFor(8), ['keepalive 8000']);
  assert.deepEqual(await stepsFor(8), []);
  assert.deepEqual(await stepsFor(1e9), ['keepalive 256000']);
  assert.deepEqual(await stepsFor('8'), ['limit silence']);
});

test('a link without beats gets one for each greeting, and none in the seconds between', async (context) => {
  const { feed, connect, beat } = openFeed(context);
  await connect('source');
  const two = await connect('two', { everySeconds: 8 });
  await beat();
  two.take();
  feed.greet('two');
  for (let second = 0; second < 3; second++) await beat();
  assert.deepEqual(two.take(), ['beat']);
  feed.greet('source');
  await beat();
  assert.deepEqual(two.take(), []);
});

test('a link without beats that asks again within a second gets its snapshot with a later beat', async (context) => {
  const { connect, beat } = openFeed(context);
  await connect('source');
  const two = await connect('two', { everySeconds: 8 });
  await beat();
  two.take();
  await two.send({ type: 'subscribe' }, { type: 'subscribe' });
  two.link.onTraffic.emit();
  assert.deepEqual(two.take(), ['begin', 'end']);
  await beat();
  assert.deepEqual(two.take(), ['begin', 'end']);
});

test('a host without etcd marks its snapshot as partial, and a subscriber gets changes until it unsubscribes', async (context) => {
  const { world, feed, connect } = openFeed(context);
  const one = await connect('one');
  world.own = { node: 'own', silentStore: SILENT };
  await one.send({ type: 'subscribe' }, { type: 'unknown' });
  feed.publish([added(1)]);
  await one.send({ type: 'unsubscribe' });
  feed.publish([added(2)]);
  assert.deepEqual(one.take(), ['begin', 'partial end', 'changes']);
});

test('a farewell goes to the source, and fails at once without one', async (context) => {
  const { feed, connect } = openFeed(context);
  assert.equal(await feed.farewell(), false);
  const one = await connect('one');
  const isGone = feed.farewell();
  await one.send({ type: 'gone' });
  one.incoming.end();
  assert.deepEqual([await isGone, one.take()], [true, ['farewell']]);
});

test('of a beat and of changes, only the parts with the right form are kept', async () => {
  const [remote, delivered] = [new Remote(), [] as object[]];
  const session = new Session(remote.link, {
    ...{ beat: () => ({ node: 'own' }), snapshot: () => [], onBeat: () => {}, onFarewell: async () => {} },
    onDelivery: (delivery) => void delivered.push(delivery),
  });
  await remote.send({ type: 'beat', node: 'one', silentStore: [7, '\u001B[2J', ...SILENT] });
  assert.deepEqual(session.other, { node: 'one', silentStore: SILENT });
  await remote.send(
    { type: 'changes', changes: ['ab', [7], ['key', 1]] },
    { type: 'changes', changes: 'x'.repeat(30) },
    { type: 'end', isComplete: 'yes', changes: Array.from({ length: 30 }, () => []) },
  );
  assert.deepEqual(delivered, [
    { type: 'changes', changes: [['key', 1]] },
    { type: 'changes', changes: [] },
    { type: 'end', isComplete: false },
  ]);
});
