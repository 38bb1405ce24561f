import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Overlay, type OverlayOptions, type Remote } from './overlay.ts';

test('an identity number that another host has reused never has the policy of its former labels', () => {
  const peers = new Map<number, readonly string[]>();
  const parts: object = {
    ipcache: { addRemote: () => {}, remove: () => {} },
    enforcement: {
      addPeer: (id: number, labels: string[]) => peers.set(id, peers.get(id) ?? labels),
      removePeer: (id: number) => peers.delete(id),
    },
  };
  const overlay = new Overlay(parts as OverlayOptions);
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
