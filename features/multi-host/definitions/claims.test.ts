import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UserError } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { Cluster } from '../../../cluster/index.ts';
import { claimAddresses, claimInAdvance, confirmClaims, releaseUnused } from './claims.ts';

const [FIRST, SECOND, IPV6, LOCAL] = ['10.210.0.0/24', '10.210.1.0/24', 'fd00::/64', '10.9.0.0/24'];

test('the agent restarts if it has lost identity numbers, also when the confirmation fails', async () => {
  const restartsAfter = async (blocksLeft: number, lostShares: number): Promise<number> => {
    const world = { blocks: 2, restarts: 0 };
    const confirm = async (): Promise<boolean> => {
      [world.blocks, claims.lostShares] = [blocksLeft, lostShares];
      throw new Error('etcd has gone');
    };
    const claims = { lostShares: 0, confirm };
    const cluster = sketchOf<Cluster>({
      claims,
      blocks: { list: () => Array.from({ length: world.blocks }) },
    });
    await assert.rejects(confirmClaims({ restart: () => void world.restarts++ }, cluster));
    return world.restarts;
  };
  assert.deepEqual(
    [await restartsAfter(2, 0), await restartsAfter(1, 0), await restartsAfter(2, 1)],
    [0, 1, 1],
  );
});

test('an address that another host has claimed is replaced, and a failure of etcd is no such conflict', async () => {
  const replaced: string[] = [];
  const claimWith = (failure: Error): Promise<string[]> =>
    claimAddresses(
      sketchOf<Parameters<typeof claimAddresses>[0]>({
        slices: {
          extendTo: async (_, address) => (address.endsWith('.9') ? Promise.reject(failure) : undefined),
        },
        containers: {
          own: {
            addresses: () =>
              [2, 9].map((at) => ({ subnet: FIRST, address: `10.210.0.${at}`, container: `c${at}` })),
          },
        },
        networks: {
          list: () => [
            { isSpanned: true, pools: [SECOND] },
            { isSpanned: true, isOfSwarm: true, pools: [FIRST] },
            { pools: [LOCAL] },
          ],
        },
        services: {
          addresses: () => ['10.210.1.2', '10.210.1.9', '10.210.0.9', '10.9.0.9'],
          replaceAddress: async (address) => void replaced.push(address),
        },
        readdress: (container) => void replaced.push(container),
      }),
    );
  await assert.rejects(claimWith(new Error('etcd has gone')), /etcd has gone/);
  assert.match((await claimWith(new UserError('TAKEN', 'taken'))).join('\n'), /^recreate container c9.*$/);
  assert.deepEqual(replaced, ['c9', '10.210.1.9']);
});

const ROWS = [FIRST, SECOND, IPV6, LOCAL].map((cidr, at) => ({ cidr, id: at < 2 ? 'shop' : cidr }));
const NETWORKS = [
  { id: 'a', origin: 'a', subnets: [FIRST, SECOND] },
  { id: 'b', origin: 'other', subnets: [IPV6] },
];

test("addresses are claimed in advance only for the cluster's networks, and only when its hosts are known", async () => {
  const claimedWith = async (isKnown: boolean, mayGrow = true): Promise<unknown[]> => {
    const claimed: unknown[] = [];
    type Given = Parameters<typeof claimInAdvance>;
    const cluster = sketchOf<Cluster>({
      blocks: { reserve: async () => void claimed.push('identities') },
      nodes: { isKnown, list: () => [] },
      slices: {
        hasFree: (cidr) => cidr !== SECOND,
        reserve: async (cidr, { isCreator, hasOthers, canGrow }) =>
          void claimed.push([cidr, isCreator, hasOthers, canGrow]),
      },
    });
    const own = sketchOf<Given[1]>({ identities: {}, ipam: { list: () => ROWS } });
    await claimInAdvance(cluster, own, sketchOf<Given[2]>({ list: () => NETWORKS, canGrow: () => mayGrow }));
    return claimed;
  };
  assert.deepEqual(await claimedWith(false), ['identities']);
  assert.deepEqual((await claimedWith(true)).slice(1), [
    [FIRST, true, false, true],
    [SECOND, true, true, true],
    [IPV6, false, false, false],
  ]);
  assert.deepEqual((await claimedWith(true, false))[1], [FIRST, true, false, false]);
});

test("only the slices of the cluster's networks are trimmed, and only subnets without a pool are released", async () => {
  const released: string[] = [];
  type Given = Parameters<typeof releaseUnused>;
  const cluster = sketchOf<Cluster>({
    nodes: { list: () => [] },
    slices: { trim: async (cidr) => void released.push(`part of ${cidr}`) },
    subnets: {
      releaseUnused: async (isUsed) =>
        void released.push(...[FIRST, '10.8.0.0/24'].filter((each) => !isUsed(each))),
    },
  });
  await releaseUnused(
    cluster,
    sketchOf<Given[1]>({ ipam: { list: () => ROWS } }),
    sketchOf<Given[2]>(NETWORKS),
  );
  assert.deepEqual(released, [...[FIRST, SECOND, IPV6].map((cidr) => `part of ${cidr}`), '10.8.0.0/24']);
});
