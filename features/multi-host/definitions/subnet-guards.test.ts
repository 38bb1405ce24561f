import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UserError } from '../../../base/core/index.ts';
import { type Sketch, sketchOf } from '../../../base/core/sketch.test-support.ts';
import { memoryStore } from '../../../base/kvstore/memory-store.test-support.ts';
import type { Network } from '../../../network/endpoint/index.ts';
import { specOf } from './hosts.test-support.ts';
import { COPY_LABEL, type SharedNetwork } from './network-record.ts';
import { NetworkSubnets, type NetworkSubnetsOptions } from './subnets.ts';

const [OWN, SHARED, FURTHER, IPV6] = ['10.210.1.0/24', '10.210.9.0/24', '10.210.2.0/24', 'fd00::/64'];
const COMMON = { id: 'n', name: 'shop', subnets: [OWN] };

interface Host {
  network?: Sketch<Network>;
  ipam?: Sketch<NetworkSubnetsOptions['ipam']>;
  others?: Sketch<ReturnType<NetworkSubnetsOptions['nodes']['list']>>;
}

/** Returns a host whose network has the unused subnet `OWN`, which weir has chosen. */
function hostWith({ network: change, ipam, others = [] }: Host = {}) {
  const [shared, steps, network] = [memoryStore(), [] as string[], { name: 'shop', pools: [OWN], ...change }];
  const options = sketchOf<NetworkSubnetsOptions>({
    shared,
    networks: {
      get: () => network,
      find: () => network,
      adopt: async (_id, { standIns }) => void steps.push(`stand-ins ${standIns.join()}`),
    },
    endpoints: { addSubnets: async () => {} },
    nodes: { list: () => others },
    ipam: {
      isAutomatic: () => true,
      canFollow: () => true,
      list: () => [{ cidr: OWN, allocated: 1 }],
      addSubnet: async (first, subnet) => void steps.push(`${first} + ${subnet}`),
      withFreeSubnet: async () => false,
      ...ipam,
    },
  });
  return { subnets: new NetworkSubnets(options), shared, steps };
}

function specWith(...Config: SharedNetwork['IPAM']['Config']): SharedNetwork {
  return { ...specOf('shop'), IPAM: { Driver: 'weir', Config } };
}

test("a network adopts each of the cluster's subnets in its family, and only those that differ become stand-ins", async () => {
  const { subnets, steps } = hostWith({ network: { pools: [OWN, IPV6] } });
  assert.equal(await subnets.adopt('n', specWith({ Subnet: SHARED }, { Subnet: IPV6 })), true);
  assert.deepEqual(steps, [`${OWN} + ${SHARED}`, `${IPV6} + ${IPV6}`, `stand-ins ${OWN}`]);
});

test("a network does not adopt the cluster's subnet if it is in use, was chosen by the user, or differs in more", async () => {
  const overlap = new UserError('NETWORK_EXISTS', 'it overlaps');
  for (const [host, config] of [
    [{ ipam: { list: () => [{ cidr: OWN, allocated: 2 }] } }],
    [{ ipam: { isAutomatic: () => false } }],
    [{ ipam: { addSubnet: () => Promise.reject(overlap) } }],
    [{ network: { isMesh: true } }],
    [{ network: { standIns: [] } }],
    [{ network: { pools: [SHARED, IPV6] }, ipam: { list: () => [{ cidr: IPV6, allocated: 1 }] } }],
    [{}, { Gateway: '10.210.9.9' }],
  ] as [Host, object?][]) {
    const { subnets, steps } = hostWith(host);
    assert.deepEqual([await subnets.adopt('n', specWith({ Subnet: SHARED, ...config })), steps], [false, []]);
  }
});

test('a failure of the store is not taken for a subnet that this host cannot have', async () => {
  const { subnets } = hostWith({ ipam: { addSubnet: () => Promise.reject(new Error('the disk is full')) } });
  await assert.rejects(subnets.adopt('n', specOf('shop', SHARED)), /disk is full/);
  await assert.rejects(
    subnets.compare(COMMON, { ...specOf('shop', OWN), further: [FURTHER] }),
    /disk is full/,
  );
});

test('only a network with an IPv4 subnet and without an address range can grow, and no mesh network', () => {
  const canGrow = (spec: SharedNetwork, host?: Host): boolean => hostWith(host).subnets.canGrow('n', spec);
  assert.equal(canGrow(specWith({ Subnet: OWN })), true);
  assert.equal(canGrow(specWith({ Subnet: OWN }), { network: { isMesh: true } }), false);
  assert.equal(canGrow(specWith({ Subnet: IPV6 })), false);
  assert.equal(canGrow(specWith({ Subnet: OWN, IPRange: '10.210.1.0/25' }, { Subnet: IPV6 })), false);
});

test('a network neither follows nor changes the record of another network with its name', async () => {
  const { subnets, shared, steps } = hostWith({ network: { pools: [OWN, '10.210.3.0/24'] } });
  assert.equal(await subnets.grow('n', []), false);
  await subnets.compare(COMMON, specOf('shop', OWN));
  const other = { ...specOf('shop', SHARED), further: [FURTHER] };
  await shared.put('networks/shop', other);
  assert.deepEqual([await subnets.compare(COMMON, other), await subnets.grow('n', [])], [[], false]);
  await subnets.compare(COMMON, specOf('shop', OWN));
  assert.deepEqual([steps, (await shared.get('networks/shop'))?.value], [[], other]);
});

test('a network whose name is not known yet follows the record that has its subnet', async () => {
  const { subnets, shared, steps } = hostWith({ network: { name: undefined } });
  await shared.put('networks/other', { ...specOf('other', SHARED), further: ['10.210.3.0/24'] });
  await shared.put('networks/shop', { ...specOf('shop', OWN), further: [FURTHER] });
  await subnets.grow('n', [OWN]);
  assert.deepEqual(steps, [`${OWN} + ${FURTHER}`]);
});

test('a full network does not grow if no subnet is free', async () => {
  const { subnets, shared } = hostWith();
  await shared.put('networks/shop', specOf('shop', OWN));
  assert.equal(await subnets.grow('n', [OWN]), false);
});

test('only another host that has the network without its further subnet is reported', async () => {
  const others = [
    { name: 'self', subnets: [OWN], isLocal: true },
    { name: 'complete', subnets: [OWN, FURTHER] },
    { name: 'without', subnets: [] },
    { name: 'behind', subnets: [OWN] },
  ];
  const spec = { ...specOf('shop', OWN), further: [FURTHER] };
  const problems = await hostWith({ others }).subnets.compare(COMMON, spec);
  assert.match(problems.join('\n'), /^behind lacks its subnet 10.210.2.0\/24: .*$/);
});

test('a network adopts no subnet while one of its own is in use, whatever other subnets are unused', async () => {
  const rows = [
    { cidr: OWN, allocated: 1 },
    { cidr: IPV6, allocated: 2 },
  ];
  const { subnets } = hostWith({ network: { pools: [OWN, IPV6] }, ipam: { list: () => rows } });
  assert.equal(await subnets.adopt('n', specWith({ Subnet: SHARED }, { Subnet: 'fd09::/64' })), false);
});

test("a record has Docker's settings, and is fixed only if its creator's user has chosen the IPv4 subnet", () => {
  const spec = specWith({ Subnet: OWN, Gateway: '10.210.1.9' });
  const recordOn = (pools: string[], automatic: string, Labels = {}): SharedNetwork =>
    hostWith({ network: { pools }, ipam: { isAutomatic: (subnet) => subnet === automatic } }).subnets.record(
      'n',
      { ...spec, Labels },
    );
  assert.deepEqual(recordOn([OWN], OWN), { ...spec, Labels: {}, origin: 'n' });
  const records = [
    recordOn([IPV6, OWN], IPV6),
    recordOn([IPV6], ''),
    recordOn([OWN], '', { [COPY_LABEL]: 'true' }),
  ];
  assert.deepEqual(
    records.map(({ isFixed }) => isFixed),
    [true, undefined, undefined],
  );
});

test('a network that agrees with its record needs neither the shared store nor a further subnet', async ({
  mock,
}) => {
  const { subnets, shared, steps } = hostWith({ network: { pools: [OWN, FURTHER] } });
  const get = mock.method(shared, 'get');
  assert.deepEqual(await subnets.compare(COMMON, { ...specOf('shop', OWN), further: [FURTHER] }), []);
  assert.deepEqual([get.mock.callCount(), steps], [0, []]);
});

test('a record that shares only one of its subnets with a network is that of another network', async () => {
  const { subnets, steps } = hostWith();
  await subnets.compare(COMMON, { ...specWith({ Subnet: OWN }, { Subnet: IPV6 }), further: [FURTHER] });
  assert.deepEqual(steps, []);
});
