import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { monotonicClock } from '../../base/core/index.ts';
import { meshIdentity } from '../../base/identity/index.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import { PeerIdentities } from './importer.ts';
import { Importer, type ImporterOptions } from './importer.ts';
import { added, addressOf, HOST_RECORD, removed, US } from './peer.test-support.ts';
import { deleteOtherCopies, PeerRecords } from './peer-records.ts';
import type { PeerContainer } from './peer-view.ts';
import type { Change } from './records.ts';

type Remotes = Map<string, Parameters<ImporterOptions['datapath']['overlay']['add']>[1]>;

/** An agent. `remotes` stands for the datapath, which outlives it. */
class Host {
  readonly records = new PeerRecords(US);
  readonly imported = new Map<string, PeerContainer>();
  readonly names = new Set<string>();
  readonly importer: Importer;
  readonly remotes: Remotes;
  /** The addresses of each change that the followers have got. */
  readonly changes: string[] = [];
  isFull = false;
  /** The address that is not admitted. */
  used = addressOf(99);
  /** The end of the work of those who follow the containers. */
  followed = Promise.resolve();
  #updated = Promise.resolve();

  constructor(remotes: Remotes = new Map()) {
    this.remotes = remotes;
    this.importer = new Importer({
      peer: US,
      records: this.records.containers,
      imported: this.imported,
      onChange: (addresses) => (this.changes.push(addresses.join()), this.followed),
      datapath: {
        overlay: {
          add: (address, remote) => {
            if (this.isFull) throw new Error('the map is full');
            remotes.set(address, remote);
          },
          remove: (address) => void remotes.delete(address),
        },
        ipcache: { identityOf: (address) => remotes.get(address)?.identity ?? 0 },
      },
      hostOf: (node) => (node === 'one' ? 'fd77:6569:6d65:7368::1' : undefined),
      hasName: (name) => this.names.has(name),
      admit: (address) => assert.notEqual(address, this.used, 'this cluster uses the address'),
    });
    this.records.onChange.add((_, addresses) => void (this.#updated = this.importer.update(addresses)));
  }

  apply(...changes: Change[]): Promise<void> {
    this.records.apply(changes);
    return this.#updated;
  }

  identities(...numbers: number[]): (number | undefined)[] {
    return numbers.map((number) => this.remotes.get(addressOf(number))?.identity);
  }

  followNames(): Promise<void> {
    return this.importer.updateWhere(() => true);
  }
}

const FIRST = meshIdentity(US.index, 256);

test('a container gets the name of its own cluster, and no group', async () => {
  const host = new Host();
  await host.apply(
    added(1, {
      cluster: 'eu',
      labels: ['weir:cluster=eu', 'weir:name=db', 'reserved:host', 'container:app=api'],
    }),
  );
  assert.deepEqual(host.remotes.get(addressOf(1)), {
    name: 'api',
    identity: FIRST,
    announced: 256,
    labels: ['container:app=api', 'weir:cluster=us'],
    host: 'fd77:6569:6d65:7368::1',
    network: 0,
    groups: [],
  });
  assert.equal(host.imported.get(addressOf(1))?.cluster, 'us');
});

test('the labels decide on the identity, not the announced number', async () => {
  const host = new Host();
  await host.apply(added(1), added(2, { labels: ['container:app=admin'] }), added(3, { identity: 300 }));
  const [first, second, third] = host.identities(1, 2, 3);
  assert.deepEqual([first, second === first, third], [FIRST, false, FIRST]);
  assert.equal(host.remotes.get(addressOf(3))?.announced, 300);
});

test('an address of this cluster, and a container without a host, are not imported', async () => {
  const host = new Host();
  await host.apply(added(99), added(1, { node: 'unknown' }));
  assert.deepEqual([host.remotes.size, host.imported.size], [0, 0]);
  assert.match(host.importer.problem ?? '', /container api \(10.222.0.99\): this cluster uses the address/);
  await host.apply(removed(99));
  assert.equal(host.importer.problem, undefined);
});

test('a name in a rule splits an identity, until the rule is gone', async () => {
  const host = new Host();
  await host.apply(added(1), added(2, { name: 'db' }));
  host.names.add('db');
  await host.followNames();
  const { identity, announced, labels = [] } = host.remotes.get(addressOf(2)) ?? {};
  assert.deepEqual([identity === FIRST, announced, labels.includes('weir:name=db')], [false, 256, true]);
  host.names.clear();
  await host.followNames();
  assert.deepEqual(host.identities(1, 2), [FIRST, FIRST]);
});

test('a removed container stays in the datapath until its followers are done, and also if it returns', async () => {
  const host = new Host();
  await host.apply(added(1), added(2));
  let finish = (): void => {};
  host.followed = new Promise((resolve) => (finish = resolve));
  const updates = [host.apply(removed(1), removed(2)), host.apply(added(2))];
  assert.deepEqual(host.identities(1, 2), [FIRST, FIRST]);
  finish();
  await Promise.all(updates);
  assert.deepEqual(host.identities(1, 2), [undefined, FIRST]);
  await host.importer.close();
  await host.apply(added(3));
  assert.deepEqual([host.remotes.size, host.imported.size], [0, 0]);
});

test('a container whose new labels have no room loses its former identity', async () => {
  const host = new Host();
  await host.apply(added(1));
  host.isFull = true;
  await host.apply(added(1, { labels: [] }));
  assert.deepEqual([host.remotes.size, host.imported.size], [0, 0]);
  assert.match(host.importer.problem ?? '', /the map is full/);
});

test('a displaced identity returns when there is room', async (context) => {
  const host = new Host();
  context.mock.method(monotonicClock, 'now', () => 0); // a retry has a limit of time
  await host.apply(added(1), added(2));
  host.remotes.clear();
  host.isFull = true;
  await host.importer.noteDisplaced(FIRST);
  assert.match(host.importer.problem ?? '', /and 1 more: this cluster needs the room/);
  await host.importer.retry();
  assert.equal(host.imported.size, 0);
  host.isFull = false;
  await host.importer.retry();
  assert.deepEqual(
    [host.identities(1, 2), host.imported.size, host.importer.problem],
    [[FIRST, FIRST], 2, undefined],
  );
});

test('the number of identities is limited', () => {
  const identities = new PeerIdentities(US.index);
  const all = Array.from({ length: 16_384 }, (_, number) =>
    identities.acquire([`container:id=${number}`], 256),
  );
  assert.equal(new Set(all.map(({ id }) => identities.numberOf(id))).size, all.length);
  assert.throws(() => identities.acquire([], 256), /more than 16384 identities/);
  identities.release(all[0]!);
  assert.equal(identities.acquire([], 256).id, FIRST);
});

for (const [what, count, labels, reason] of [
  ['number', 32_769, [], /that cluster has more than 32768$/],
  ['size', 4_000, [`container:note=${'x'.repeat(8_000)}`], /more than 32000000 characters$/],
] as const)
  test(`the ${what} of all records is limited`, () => {
    const records = new PeerRecords(US);
    records.apply(Array.from({ length: count }, (_, number) => added(number, { labels })));
    assert.ok(records.containers.size < count && !records.hasRoomAgain);
    assert.match(records.problem ?? '', reason);
    records.apply([removed(0), removed(1)]);
    assert.ok(records.hasRoomAgain);
    records.apply([added(count - 1, { labels })]);
    assert.ok(records.containers.has(addressOf(count - 1)));
  });

test('after a restart, the local copy gives each container its former identity', async () => {
  const [store, host] = [await temporaryStore(), new Host()];
  host.names.add('db');
  // the store has another order, in which the first container would get the announced number
  await host.apply(['host/one', HOST_RECORD], added(3), added(1, { name: 'db' }), added(2));
  await host.records.keepCopy(store);
  await host.apply(removed(2));
  await host.records.keepCopy(store);
  const next = new Host(new Map(host.remotes));
  next.names.add('db');
  await next.records.restore(store, temporaryFolder());
  assert.deepEqual(
    [next.remotes, next.imported, next.records.hosts],
    [host.remotes, host.imported, host.records.hosts],
  );

  const again = { ...US, secret: 'other' };
  const records = new PeerRecords(again);
  await records.restore(store, temporaryFolder());
  assert.equal(records.containers.size, 0);
  await deleteOtherCopies(store, [again]);
  assert.deepEqual(await store.list('cluster/mesh/'), []);
});

test('a process that is killed before it updates the copy leaves all records to the next one', async () => {
  const [store, journals] = [await temporaryStore(), temporaryFolder()];
  const restart = async (): Promise<PeerRecords> => {
    const records = new PeerRecords(US);
    await records.restore(store, journals);
    return records;
  };
  const killed = await restart();
  killed.apply([added(1), added(2)]);
  await killed.keepCopy(store);
  killed.apply([removed(1), added(2, { name: 'db' }), added(3)]);
  const next = await restart();
  assert.deepEqual(next.containers, killed.containers);
  await next.keepCopy(store);
  assert.deepEqual([readdirSync(journals), (await restart()).containers], [[], killed.containers]);

  next.apply([added(4)]);
  next.removeJournal();
  assert.deepEqual(readdirSync(journals), []);
});

test('the copy of hundreds of records takes several writes, and a failed one is repeated', async (context) => {
  const [store, records] = [await temporaryStore(), new PeerRecords(US)];
  records.apply(Array.from({ length: 600 }, (_, number) => added(number)));
  const apply = context.mock.method(store, 'apply');
  apply.mock.mockImplementationOnce(() => Promise.reject(new Error('the disk is full')), 1);
  await assert.rejects(records.keepCopy(store), /the disk is full/);
  await records.keepCopy(store);
  assert.deepEqual(
    apply.mock.calls.map(({ arguments: [operations] }) => operations.length),
    [250, 250, 250, 100],
  );
  assert.equal((await store.list('cluster/mesh/')).length, 600);
});

test('the copy follows changes during a write, and a failing store accumulates nothing', async (context) => {
  const [store, records] = [await temporaryStore(), new PeerRecords(US)];
  records.apply([added(1), added(2)]);
  const written = records.keepCopy(store);
  records.apply([removed(1)]);
  await written;
  const failing = context.mock.method(store, 'apply', () => Promise.reject(new Error('the disk is full')));
  for (let number = 10; number < 20; number++) {
    records.apply([removed(number - 1), added(number)]);
    await assert.rejects(records.keepCopy(store), /the disk is full/);
  }
  assert.equal(failing.mock.calls.at(-1)?.arguments[0]?.length, 2);
  failing.mock.restore();
  await records.keepCopy(store);
  assert.deepEqual(
    (await store.list('cluster/mesh/')).map(({ key }) => key.split('/').at(-1)),
    [19, 2].map(addressOf),
  );
});

test('a refused or removed record does not take away the container that another cluster has at its address', async () => {
  const host = new Host();
  await host.apply(added(1));
  host.imported.set(addressOf(99), { ...host.imported.get(addressOf(1))!, cluster: 'eu' });
  await host.apply(added(99));
  await host.apply(removed(99));
  assert.equal(host.imported.get(addressOf(99))?.cluster, 'eu');
});

test('only the containers of a displaced identity are lost, and only matching ones are updated', async () => {
  const host = new Host();
  await host.apply(added(1), added(2, { name: 'db', identity: 257, labels: ['container:app=db'] }));
  await host.importer.noteDisplaced(FIRST);
  assert.deepEqual([...host.imported.keys()], [addressOf(2)]);
  await host.importer.updateWhere(({ name }) => name === 'db');
  assert.deepEqual([...host.imported.keys()], [addressOf(2)]);
});

test('a round of retries ends at its time limit, and the next one begins with the containers that are left', async (context) => {
  const host = new Host();
  host.isFull = true;
  await host.apply(added(1), added(2), added(3));
  host.isFull = false;
  context.mock.method(monotonicClock, 'now', () => 15 * host.imported.size);
  await host.importer.retry();
  assert.deepEqual([...host.imported.keys()], [1, 2].map(addressOf));
  await host.importer.retry();
  assert.equal(host.importer.problem, undefined);
});

test('an identity of a cluster with a higher index has no number in this one', () => {
  const identities = new PeerIdentities(US.index);
  const numbers = [-1, 0, 1].map((step) => identities.numberOf(meshIdentity(US.index + step, 256)));
  assert.deepEqual(numbers, [undefined, 256, undefined]);
});

test('the followers hear of each added, changed, displaced and removed container, and of nothing else', async () => {
  const host = new Host();
  await host.apply(added(1));
  await host.followNames();
  await host.importer.noteDisplaced(FIRST + 1);
  assert.deepEqual(host.changes.splice(0), [addressOf(1)]);
  await host.apply(added(1, { name: 'renamed' }));
  await host.importer.noteDisplaced(FIRST);
  await host.followNames();
  await host.apply(removed(1));
  assert.deepEqual(host.changes, [1, 1, 1, 1].map(addressOf));
});

test('the number of an identity is free for other labels once no container has it', async () => {
  const [DB, OTHER] = [{ labels: ['container:app=db'] }, { labels: ['container:app=other'], identity: 300 }];
  const endings: ((host: Host) => Promise<void>)[] = [
    (host) => host.apply(removed(1)),
    (host) => host.importer.noteDisplaced(FIRST),
    async (host) => {
      host.isFull = true;
      await host.apply(added(1, OTHER));
      host.isFull = false;
    },
    (host) => host.apply(added(1, OTHER)),
  ];
  for (const end of endings) {
    const host = new Host();
    await host.apply(added(1));
    await end(host);
    await host.apply(added(2, DB), added(3, { identity: 400 }));
    assert.deepEqual(host.identities(2, 3), [FIRST, meshIdentity(US.index, 400)]);
  }
});

test('an address is admitted when it enters the datapath, and not again when its container changes', async () => {
  const host = new Host();
  await host.apply(added(1));
  host.used = addressOf(1);
  await host.apply(added(1, { name: 'renamed' }));
  assert.equal(host.remotes.get(addressOf(1))?.name, 'renamed');
  await host.apply(removed(1));
  await host.apply(added(1));
  assert.equal(host.remotes.size, 0);
});

test('labels are sorted, and a container that found no room holds no number', async () => {
  const host = new Host();
  host.isFull = true;
  await host.apply(added(1));
  host.isFull = false;
  await host.apply(added(2, { labels: ['container:b=1', 'container:c=1', 'container:a=1'] }));
  const { identity, labels = [] } = host.remotes.get(addressOf(2)) ?? {};
  assert.deepEqual([identity, labels], [FIRST, labels.toSorted()]);
});

test('the followers hear of a displaced container only after the change of the policy that has displaced it', async () => {
  const host = new Host();
  await host.apply(added(1));
  const noted = host.importer.noteDisplaced(FIRST);
  assert.equal(host.changes.length, 1);
  await noted;
  assert.equal(host.changes.length, 2);
});
