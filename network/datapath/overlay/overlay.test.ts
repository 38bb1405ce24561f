import assert from 'node:assert/strict';
import { test } from 'node:test';
import { restoring } from '../policy/enforcement.test-support.ts';
import { Overlay, type OverlayOptions, type Remote } from './overlay.ts';

test('an identity number that another host has reused never has the policy of its former labels', () => {
  const peers = new Map<number, readonly string[]>();
  const parts: object = {
    ipcache: { remote: [], addRemote: () => {}, remove: () => {} },
    enforcement: {
      addPeer: (id: number, labels: string[]) => peers.set(id, peers.get(id) ?? labels),
      removePeer: (id: number) => peers.delete(id),
    },
  };
  const overlay = new Overlay(parts as OverlayOptions);
  overlay.commit(() => {});
  const admin: Remote = {
    name: 'a',
    identity: 512,
    labels: ['admin'],
    host: '192.0.2.2',
    network: 1,
    groups: [1],
  };
  const guest = { ...admin, labels: ['guest'] };
  overlay.add('10.210.1.2', admin);
  overlay.add('10.210.1.3', admin);
  assert.throws(() => overlay.add('10.210.1.2', guest), /other labels have identity 512/);
  assert.deepEqual([...overlay.list().keys()], ['10.210.1.3']);
  overlay.add('10.210.1.3', guest);
  assert.deepEqual(peers.get(512), ['guest']);
});

test('during a restart, an address only has an identity that the policy in force knows', (t) => {
  const remoteWith = (identity: number): Remote => ({
    ...{ name: 'a', identity, labels: [`id=${identity}`] },
    ...{ host: '192.0.2.2', network: 1, groups: [1] },
  });
  const addresses = ['kept', 'reused', 'gone', 'new'].map((_, at) => `10.210.1.${at + 2}`);
  const [kept = '', reused = '', gone = '', added = ''] = addresses;
  const { ipcache, enforcement } = restoring(t);
  const identities = (): number[] => addresses.map((address) => ipcache.identityOf(address));
  for (const address of [kept, reused, gone]) ipcache.addRemote(address, remoteWith(512));
  const overlay = new Overlay({ ipcache, enforcement } as object as OverlayOptions);
  overlay.add(kept, remoteWith(512));
  for (const address of [reused, added]) overlay.add(address, remoteWith(513));
  assert.deepEqual(identities(), [512, 0, 512, 0]);
  let atSwitch: number[] = [];
  overlay.commit(() => (atSwitch = identities()));
  assert.deepEqual(atSwitch, [512, 0, 0, 0]);
  overlay.add(gone, remoteWith(514));
  assert.deepEqual(identities(), [512, 513, 514, 513]);
});
