import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners, silentLog, yieldToEventLoop } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { meshIdentity } from '../../base/identity/index.ts';
import { Dialer } from './dialer.ts';
import { Feed } from './feed.ts';
import { admitting, Peer, type PeerOptions } from './mesh.ts';
import { meshHostAddress } from './paths.ts';
import { added, addressOf, HOST_RECORD, US } from './peer.test-support.ts';
import { type Change, HOST } from './records.ts';

test('another cluster gets no address that this one uses, and at most half of the ipcache', () => {
  const identities: Record<string, number> = { remote: 300, imported: meshIdentity(US.index, 256) };
  const imported = new Map<string, unknown>([['a', {}]]);
  const options = sketchOf<Parameters<typeof admitting>[0]>({
    datapath: {
      ipcache: {
        sources: { host: ['host'], nodes: [{ address: 'node' }, { address: 'other node' }] },
        identityOf: (address) => identities[address] ?? 0,
        requireSpareSpace: (address) => assert.notEqual(address, 'no space', 'the ipcache is full'),
      },
      object: {
        maps: {
          ipcache: { map: { maxEntries: 4 } },
          endpoint: { get: (address) => (address === 'local' ? {} : undefined) },
        },
      },
    },
  });
  const admit = admitting(options, imported);
  for (const address of ['free', 'imported']) admit(address);
  for (const address of ['remote', 'local', 'host', 'node'])
    assert.throws(() => admit(address), /this cluster uses the address/);
  assert.throws(() => admit('no space'), /the ipcache is full/);
  imported.set('b', {});
  assert.throws(() => admit('free'), /more than their 2 entries/);
});

test('the address that stands for a host depends on its key and on the secret of its cluster', () => {
  const addresses = [
    meshHostAddress(US, HOST_RECORD),
    meshHostAddress({ ...US, secret: 'other' }, HOST_RECORD),
    meshHostAddress(US, { ...HOST_RECORD, publicKey: 'other' }),
  ];
  assert.equal(new Set(addresses).size, 3);
  for (const host of [undefined, { address: '192.0.2.1', problem: 'old' }])
    assert.equal(meshHostAddress(US, host), undefined);
});

/** Returns another cluster. `hostOf` has the host of each of its containers in the datapath. */
function openPeer() {
  const hostOf = new Map<string, unknown>();
  const onHosts = new Listeners();
  const peer = new Peer(
    US,
    sketchOf<PeerOptions>({
      cluster: { node: 'here' },
      policyLabels: { hasName: () => false },
      imported: new Map() as never,
      admit: () => {},
      onChange: async () => {},
      onHosts: () => void onHosts.emit(),
      isSilent: () => false,
      log: silentLog,
      datapath: {
        ipcache: { identityOf: () => 0 },
        overlay: {
          add: (address, { host }) => void hostOf.set(address, host),
          remove: (address) => void hostOf.delete(address),
        },
      },
    }),
  );
  const apply = async (...changes: Change[]): Promise<unknown> => {
    peer.records.apply(changes);
    await yieldToEventLoop();
    await peer.importer.update([]);
    return hostOf.get(addressOf(2));
  };
  return { peer, hostOf, onHosts, apply };
}

test('a container follows the key of its host, and leaves the datapath with that host or its cluster', async () => {
  const { peer, hostOf, onHosts, apply } = openPeer();
  const rekeyed = { ...HOST_RECORD, publicKey: `B${'A'.repeat(42)}=` };
  assert.deepEqual([await apply(added(2)), onHosts.count], [undefined, 0]);
  for (const host of [HOST_RECORD, rekeyed, undefined, HOST_RECORD])
    assert.equal(await apply([`${HOST}one`, host]), meshHostAddress(US, host));
  assert.equal(onHosts.count, 4);
  await peer.remove();
  assert.equal(hostOf.size, 0);
});

test('a new host of another cluster is greeted and dialled, and its links end with the cluster', async (context) => {
  const steps: string[] = [];
  for (const name of ['greet', 'beat', 'close'] as const)
    context.mock.method(Feed.prototype, name, () => steps.push(name));
  for (const name of ['noteHosts', 'run'] as const)
    context.mock.method(Dialer.prototype, name, () => steps.push(name));
  const { peer, apply } = openPeer();
  await apply([`${HOST}one`, HOST_RECORD]);
  peer.keepLinks();
  await peer.remove();
  assert.deepEqual(steps, ['greet', 'noteHosts', 'beat', 'run', 'close']);
});

test('a record of a host with the same key rewrites no container', async (context) => {
  const { peer, apply } = openPeer();
  await apply([`${HOST}one`, HOST_RECORD], added(2));
  const rewrite = context.mock.method(peer.importer, 'updateWhere');
  await apply([`${HOST}one`, { ...HOST_RECORD, session: 'second' }]);
  assert.equal(rewrite.mock.callCount(), 0);
});

test('the journal of a cluster is removed with it', async (context) => {
  const { peer } = openPeer();
  const removeJournal = context.mock.method(peer.records, 'removeJournal');
  await peer.remove();
  assert.equal(removeJournal.mock.callCount(), 1);
});
