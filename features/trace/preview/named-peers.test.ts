import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CidrIdentities } from '../../../base/identity/index.ts';
import { NameSelectors, PUBLIC_NAMES } from '../../../policy/index.ts';
import { NamedPeers } from './verdict-change.ts';

test('the rule for all public names has no peer at a private address, as in the datapath', () => {
  const addresses = ['93.184.216.34', '192.168.1.1'];
  const peers = new NamedPeers({
    selectors: new NameSelectors([PUBLIC_NAMES]),
    resolved: addresses.map((address) => ({ container: 'web', address, names: ['a.test'] })),
    identities: new CidrIdentities(),
    rangeOf: () => undefined,
    everywhere: undefined,
  });
  assert.deepEqual(
    addresses.filter((address) => peers.at(address, 'web')),
    ['93.184.216.34'],
  );
});
