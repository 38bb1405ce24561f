import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Listeners } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { memoryStore } from '../../base/kvstore/memory-store.test-support.ts';
import { fakeHost } from '../endpoint/host.test-support.ts';
import type { NetworkOptions } from '../endpoint/index.ts';
import { Extensions } from '../extensions.ts';
import { container, FakeBalancer, run } from '../service/service.test-support.ts';
import { AddressEvents } from './networks.ts';
import { openSubsystem } from './node.test-support.ts';
import { servicesSubsystem } from './services.ts';

const SUBNETS = { pool: '10.1.0.0/24', pool6: 'fd01::/64' };

/** The host has the network app. With `sliced`, it is in a cluster and has slices of these subnets. */
async function setUp(options: Partial<NetworkOptions> = {}, sliced?: string[]) {
  const host = fakeHost();
  await host.network('app', options, SUBNETS);
  await host.networks.setName('app', 'app');
  const [addressEvents, balancer, onWanted] = [
    new AddressEvents(),
    new FakeBalancer(),
    new Listeners<[number, 'tcp']>(),
  ];
  const { services, serviceCommands, restore } = await openSubsystem(servicesSubsystem, {
    ...{ store: memoryStore(), networks: host.networks, extensions: new Extensions(), addressEvents },
    cluster: sliced && { slices: { of: (subnet: string) => sliced.filter((each) => each === subnet) } },
    ipam: {
      reserveService: async (subnet: string) => subnet.replace(/0?\/\d+$/, '200'),
      releaseService: async () => {},
    },
    datapath: { balancer, ports: { onWanted } },
    nameMap: { set() {} },
  });
  await restore?.();
  await services.open();
  return { networks: host.networks, services, serviceCommands, addressEvents, balancer, onWanted };
}

test('a defined service gets addresses unless its network spans hosts and this one lacks a slice of a subnet', async () => {
  const [isSpanned, { pool, pool6 }] = [true as const, SUBNETS];
  const cases: [Partial<NetworkOptions>, string[] | undefined, number][] = [
    [{ isSpanned }, undefined, 2],
    [{}, [], 2],
    [{ isSpanned, isOfSwarm: true }, [], 2],
    [{ isSpanned }, [pool, pool6], 2],
    [{ isSpanned }, [pool], 0],
  ];
  for (const [options, sliced, count] of cases) {
    const { services } = await setUp(options, sliced);
    const definition = {
      name: 'db',
      networkId: 'app',
      port: 5432,
      targetPort: 5432,
      protocol: 'tcp',
      check: 'none',
    } as const;
    await services.define(
      { ...definition, publish: [], affinitySeconds: 0, selector: ['role=db'], backends: [] },
      false,
    );
    assert.equal(services.addresses().length, count, JSON.stringify([options, sliced]));
  }
});

test('the services of a network are removed with it', async () => {
  const { networks, services, serviceCommands } = await setUp();
  await serviceCommands.create({ name: 'db', network: 'app', port: 5432, selector: ['role=db'] });
  await networks.remove('app');
  await eventually(() => assert.deepEqual(services.addresses(), []));
});

test("a service that only other hosts have gives up its host port for a container's", async () => {
  const { services, balancer, onWanted } = await setUp();
  const labels = { 'weir.service': 'shop:80', 'weir.publish': '8080:80' };
  await run({ registry: services }, container('local'), container('web', labels, { node: 'b' }));
  const hostPorts = (): number[] => balancer.list().flatMap((port) => port.hostPorts);
  assert.deepEqual(hostPorts(), [8080]);
  onWanted.emit(8080, 'tcp');
  assert.deepEqual(hostPorts(), []);
});

test('a service without containers gives up its address when its subnet is full', async () => {
  const { services, addressEvents } = await setUp();
  const web = container('web', { 'weir.service': 'shop:80' });
  await run({ registry: services }, web);
  await services.leave(web.key);
  assert.deepEqual(await Promise.all(addressEvents.onFull.emit(SUBNETS.pool)), [true]);
});
