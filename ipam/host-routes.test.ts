/** How the routes and addresses of the host restrict subnets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseCidr } from '../base/core/index.ts';
import { DUAL, next, pool, pool6, setUp, take } from './ipam.test-support.ts';
import type { HostRoute, RouteConflict } from './pool-registry.ts';

test('each overlap with a route is one conflict, except the default route and the route of the subnet itself', async () => {
  await using at = await setUp(DUAL);
  for (const subnet of ['', '172.30.0.0/24']) await pool(at.ipam, subnet);
  const cases: [string[], string[]][] = [
    [['0.0.0.0/0', '172.30.0.0/24', '192.0.2.0/24'], []],
    [['10.0.0.0/8'], ['10.210.0.0/16 10.0.0.0/8']],
    [['10.210.1.128/25'], ['10.210.1.0/24 10.210.1.128/25']],
    [
      ['172.16.0.0/12', '10.0.0.0/8', 'fd00::/8'],
      ['10.210.0.0/16 10.0.0.0/8', 'fd00:210::/48 fd00::/8', '172.30.0.0/24 172.16.0.0/12'],
    ],
    [
      ['10.0.0.0/8', '172.30.0.7/32'],
      ['10.210.0.0/16 10.0.0.0/8', '172.30.0.0/24 172.30.0.7/32'],
    ],
  ];
  for (const [routes, expected] of cases) {
    at.routes.splice(0, Infinity, ...routes.map(parseCidr));
    assert.deepEqual(
      at.ipam.conflicts().map(({ subnet, route }) => `${subnet} ${route}`),
      expected,
    );
  }
});

test("a subnet may lie inside a wider route, but not inside an interface's subnet or around a route", async () => {
  const cases: [HostRoute, string][] = [
    [parseCidr('0.0.0.0/0'), 'accepted'],
    [parseCidr('192.168.0.0/16'), 'accepted'],
    [parseCidr('172.16.0.0/12'), 'warned'],
    [{ ...parseCidr('172.16.0.0/12'), isConnected: true }, 'POOL_OVERLAP'],
    [parseCidr('172.30.0.0/24'), 'POOL_OVERLAP'],
    [parseCidr('172.30.0.0/25'), 'POOL_OVERLAP'],
  ];
  for (const [route, expected] of cases) {
    const conflicts: RouteConflict[] = [];
    await using at = await setUp({ hostRoutes: () => [route], onConflict: (each) => conflicts.push(each) });
    const outcome = await pool(at.ipam, '172.30.0.0/24').then(
      () => (conflicts.length > 0 ? 'warned' : 'accepted'),
      (error: { code: string }) => error.code,
    );
    assert.equal(outcome, expected, route.text);
  }
});

test('a full cluster CIDR is reported as full beside the default route, with the flag of its family', async () => {
  const clusters = [
    { cidr: '10.210.0.0/29', subnetLength: 30 },
    { cidr: 'fd00:210::/125', subnetLength: 126 },
  ];
  await using at = await setUp({ clusters, dockerVersion: async () => 29 });
  at.routes.push(...['0.0.0.0/0', '::/0', '192.0.2.0/24'].map(parseCidr));
  await assert.rejects(pool(at.ipam, '0.0.0.0/29'), { code: 'POOLS_EXHAUSTED', message: /of size \/29$/ });
  for (const [request, hint] of [
    [pool, /--cluster-cidr$/],
    [pool6, /--cluster-cidr6$/],
  ] as const) {
    await next(at.ipam, (await request(at.ipam)).id);
    await assert.rejects(request(at.ipam), { code: 'POOLS_EXHAUSTED', message: /no free subnet$/, hint });
  }
});

test('the host takes another address if a network of an earlier configuration has the first one', async () => {
  await using at = await setUp({ legacySubnets: ['10.99.0.0/24'] });
  await next(at.ipam, (await pool(at.ipam, '10.77.0.0/24')).id);
  const addressIn = async (cidr: string): Promise<string[]> => {
    await at.restart({ clusters: [{ cidr, subnetLength: 24 }] });
    return at.ipam.nodeAddresses;
  };
  await pool(at.ipam, '10.78.0.0/24');
  assert.deepEqual(await addressIn('10.77.0.0/16'), ['10.77.1.1']);
  assert.deepEqual(await addressIn('10.99.0.0/16'), ['10.99.0.1'], 'the gateway of a shared subnet');
});

test('automatic subnets leave out those of other hosts', async () => {
  await using at = await setUp({ elsewhere: () => ['10.210.1.0/24', 'fd00::/8'] });
  assert.equal((await pool(at.ipam)).cidr, '10.210.2.0/24');
});

test('a full pool is listed as full only if it cannot grow, which that of a swarm manager never can', async () => {
  await using at = await setUp({ clusters: [{ cidr: '10.210.0.0/24', subnetLength: 30 }] });
  const [local, global] = [await pool(at.ipam), await pool(at.ipam, '', '', 'global')];
  for (const { id } of [local, global]) await take(at.ipam, id, 2);
  const areFull = (): boolean[] => at.ipam.list().map(({ isFull }) => isFull);
  assert.deepEqual(areFull(), [false, true]);
  await next(at.ipam, local.id);
  at.routes.push(parseCidr('10.210.0.0/24'));
  assert.deepEqual(areFull(), [false, false, true]);
  await next(at.ipam, local.id);
  assert.deepEqual(areFull(), [true, true, true]);
});
