import assert from 'node:assert/strict';
import test from 'node:test';
import { meshIdentity } from '../../base/identity/index.ts';
import { PEER_ANY, PEER_NETWORK } from './entry.ts';
import { lookupOrder } from './request-entry.ts';

test("the rules for a whole network apply to a near container, but never to another cluster's", () => {
  const ofMesh = meshIdentity(1, 300);
  assert.deepEqual(
    [300, ofMesh, PEER_ANY].map((peer) => lookupOrder(peer, 'near')),
    [[300, PEER_NETWORK, PEER_ANY], [ofMesh, PEER_ANY], [PEER_ANY]],
  );
});
