import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Owner } from '../endpoint/endpoint.ts';
import { fakeMaps } from '../fake-maps.test-support.ts';
import { ownerIdentities, writeFormer } from './former-identities.ts';

const OWNER: Owner = {
  ...{ containerId: 'c', containerName: 'web', identity: 301, labels: [] },
  ...{ network: 2, groups: [2], noWorld: false },
};
const WITH_FORMER = { ...OWNER, former: { identity: 300, labels: [] } };

test("an owner keeps its former identity in force, and the number's next owner does not inherit it", () => {
  const { maps } = fakeMaps();
  writeFormer(maps, WITH_FORMER);
  assert.deepEqual([maps.former.get(301), [...ownerIdentities(undefined, WITH_FORMER)]], [300, [301, 300]]);
  writeFormer(maps, OWNER);
  assert.deepEqual([maps.former.get(301), [...ownerIdentities(OWNER)]], [undefined, [301]]);
});
