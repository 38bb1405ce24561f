/** Counts the work for another cluster while nothing changes. */
import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { monotonicClock } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { Link } from '../../cluster/index.ts';
import { Dialer } from './dialer.ts';
import { Feed } from './feed.ts';
import { PeerRecords } from './peer-records.ts';
import { addressOf, HOST_RECORD, US } from './peer.test-support.ts';
import { type Beat, Session } from './session.ts';

/** Returns both ends of a link in memory. */
function linkPair(onMessage: () => void): [Link, Link] {
  const sockets: Duplex[] = [1, 0].map(
    (other) =>
      new Duplex({
        read: () => {},
        write: (chunk, _, done) => {
          onMessage();
          sockets[other]?.push(chunk);
          done();
        },
        destroy: (error, done) => {
          sockets[other]?.destroy();
          done(error);
        },
      }),
  );
  const linkOf = (stream: Duplex): Link => {
    // Link uses only the stream methods of a socket, and these two.
    const socket: TLSSocket = Object.assign(
      stream,
      sketchOf<TLSSocket>({ setNoDelay: () => socket, setKeepAlive: () => socket }),
    );
    return new Link(socket);
  };
  return [linkOf(sockets[0]!), linkOf(sockets[1]!)];
}

function openFeed(context: TestContext, beat: Beat, silent = new Set<string>()): Feed {
  const feed = new Feed({
    records: new PeerRecords(US),
    beat: () => beat,
    snapshot: () => [],
    isSilent: (node) => silent.has(node),
    onFarewell: async () => {},
  });
  context.after(() => feed.close());
  return feed;
}

/** Keeps the beats on many links in one turn of the event loop, however slow the machine is. */
function stopClock(context: TestContext): void {
  context.mock.method(monotonicClock, 'now', () => 0);
}

/** Connects a host with each host of a cluster. `run` returns the messages per second in both directions. */
async function connect(context: TestContext, hosts: number) {
  const beat: Beat = { node: 'own' };
  const own = openFeed(context, beat);
  const silent = new Set<string>();
  const others = Array.from({ length: hosts }, (_, at) => openFeed(context, { node: `host${at}` }, silent));
  let messages = 0;
  for (const other of others) {
    const [one, two] = linkPair(() => messages++);
    own.add(one);
    other.add(two);
  }
  const run = async (seconds: number): Promise<number> => {
    const before = messages;
    for (let second = 0; second < seconds; second++) {
      for (const feed of [own, ...others]) feed.beat();
      // The beats on many links are sent in the second turn.
      await nextTurn();
      await nextTurn();
    }
    return (messages - before) / seconds;
  };
  await nextTurn();
  await run(4);
  return { beat, own, others, silent, run };
}

test('at rest, only the link with the source carries beats, with 2 hosts as with 160', async (context) => {
  stopClock(context);
  const [small, large] = [await connect(context, 2), await connect(context, 160)];
  assert.deepEqual([await small.run(20), await large.run(20)], [2, 2]);
});

test('at rest, a host looks only at the link with its source', async (context) => {
  const { own } = await connect(context, 80);
  const beats = context.mock.method(Session.prototype, 'beat');
  for (let second = 0; second < 30; second++) {
    own.beat();
    await nextTurn();
  }
  assert.equal(beats.mock.callCount(), 30);
});

test('the kernel checks both ends of the links without beats, less often if there are many', async (context) => {
  stopClock(context);
  const checks = context.mock.method(Link.prototype, 'keepAlive');
  const timeouts = async (hosts: number): Promise<number[]> => {
    checks.mock.resetCalls();
    await connect(context, hosts);
    return checks.mock.calls.map(({ arguments: [timeoutMs] }) => timeoutMs);
  };
  assert.deepEqual(await timeouts(3), Array<number>(2 * 2).fill(4_000));
  assert.deepEqual(await timeouts(160), Array<number>(2 * 159).fill(20_000));
});

test('a link gets beats again when it becomes that with the source', async (context) => {
  const { own, others, run } = await connect(context, 3);
  others[0]?.close();
  await run(4);
  assert.equal(own.source?.node, 'host1');
  assert.equal(await run(10), 2);
});

test('a link without beats gets one at once if this host or the other one has changed', async (context) => {
  stopClock(context);
  const { beat, own, others, run } = await connect(context, 160);
  const usual = await run(1);
  own.greet('host9');
  assert.equal(await run(1), usual + 1);
  beat.silentStore = ['192.0.2.9:2379'];
  await run(1);
  assert.ok(others.every(({ source }) => source?.silentStore !== undefined));
});

test('a source without beats gives way as soon as probes miss its host', async (context) => {
  const { others, silent, run } = await connect(context, 24);
  const [last, [one, two]] = [others.at(-1)!, linkPair(() => {})];
  last.add(one);
  openFeed(context, { node: 'second' }).add(two);
  await run(2);
  assert.equal(last.source?.node, 'own');
  silent.add('own');
  await run(2);
  assert.equal(last.source?.node, 'second');
});

test('a version that wants no interval gets a beat each second', async (context) => {
  const { own, run } = await connect(context, 24);
  let messages = 0;
  const [one, old] = linkPair(() => messages++);
  own.add(one);
  old.send({ type: 'beat', node: 'old' });
  await run(2);
  const before = messages;
  await run(10);
  assert.equal(messages - before, 10);
});

test('100 hosts that have long refused links are dialled as often as 1,000, each in its turn', async (context) => {
  let now = 0;
  context.mock.method(monotonicClock, 'now', () => now);
  const countDials = async (count: number): Promise<number> => {
    const [dialled, linked]: [string[], Set<string>] = [[], new Set()];
    const records = Array.from({ length: count }, (_, at) => ({ ...HOST_RECORD, address: addressOf(at) }));
    const dialer = new Dialer({
      node: 'own',
      ownHosts: () => ['own'],
      isOwnAddress: () => false,
      addresses: () => [],
      hosts: new Map(records.map((record, at) => [`host${at}`, record])),
      feed: { hasLinks: true, linked: () => linked, add: () => {} },
      dial: async (address) => (dialled.push(address), 'refused'),
    });
    for (let second = 0; second < 360; second++, now += 1_000) {
      if (second === 60) dialled.length = 0;
      dialer.run();
      await nextTurn();
    }
    assert.equal(new Set(dialled).size, count);
    return dialled.length;
  };
  assert.equal(await countDials(1_000), await countDials(100));
});
