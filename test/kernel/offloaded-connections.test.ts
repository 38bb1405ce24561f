/** How the host firewall cuts connections of a flowtable. Not every kernel has one, so real entries are only called offloaded. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { TCP } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { TrackedConnections, trackedConnectionsOf } from '../../base/kernel/index.ts';
import { OffloadedConnections } from '../../features/firewall/index.ts';
import { CUT, type Datapath } from '../../network/datapath/index.ts';
import { enterEmptyNamespace } from './empty-namespace.ts';
import { firewall, nft, setList, STRANGER, useFirewall } from './firewall-rig.ts';

await enterEmptyNamespace();

const [HOST, CONTAINER, BRIDGED] = ['192.0.2.7', '10.210.0.2', '172.17.0.2'];
const datapath = sketchOf<Datapath>({
  netlink: {
    addresses: () => [sketchOf({ address: HOST })],
    links: () => [sketchOf({ name: 'docker0', index: 9 })],
    routes: () => [sketchOf({ destination: '172.17.0.0/16', ifindex: 9 })],
  },
  endpoints: { list: () => [sketchOf({ addresses: [CONTAINER] })] },
  uplinks: { exits: [] },
});

/** The port of a cut connection that has got into the flowtable again. */
let offloadedAgain = 0;

function* asOffloaded(protocol: number, label: number): ReturnType<typeof trackedConnectionsOf> {
  for (const each of trackedConnectionsOf(protocol, label))
    yield each.hasLabel && each.destination.port !== offloadedAgain ? each : { ...each, isOffloaded: true };
}

const cutPorts = (): Set<number> =>
  new Set(
    [...trackedConnectionsOf(TCP, CUT)].flatMap(({ hasLabel, destination }) =>
      hasLabel ? destination.port : [],
    ),
  );

describe('the host firewall beside a flowtable', () => {
  useFirewall();

  test('reports and cuts exactly the offloaded connections that it denies, until it allows them', async (t) => {
    setList('world:1');
    const tracked = new TrackedConnections(CUT);
    t.after(() => tracked.close());
    tracked.delete('all', () => true);
    const add = (port: number, from: string, address: string, target?: string): void => {
      const newDestination = target === undefined ? undefined : { address: target, port };
      const ends = { source: { address: from, port: 40_000 }, destination: { address, port } };
      tracked.replace({ protocol: TCP, ...ends, newDestination, hasLabel: false }, 600);
    };
    add(1, STRANGER, HOST, CONTAINER);
    add(2, STRANGER, HOST, CONTAINER);
    add(3, STRANGER, HOST, BRIDGED);
    add(4, STRANGER, BRIDGED);
    add(5, CONTAINER, HOST, BRIDGED);
    add(6, BRIDGED, STRANGER);
    const config = { masqueradePorts: { first: 61_000, last: 61_999 } };
    const offloaded = new OffloadedConnections({ config, hostFirewall: firewall, datapath }, asOffloaded);
    offloaded.hasFlowtable = true;
    assert.equal((await offloaded.differences()).length, 3);
    await offloaded.repair();
    assert.deepEqual([cutPorts(), await offloaded.differences()], [new Set([2, 3, 4]), []]);
    assert.match(nft('list chain inet weir-firewall forward'), /ct label .*113.* drop/);
    setList('world:1, world:2');
    offloadedAgain = 2;
    assert.deepEqual(await offloaded.differences(), []);
    await offloaded.repair();
    assert.deepEqual(cutPorts(), new Set([3, 4]));
    await firewall.setMode('audit');
    await offloaded.repair();
    assert.deepEqual(cutPorts(), new Set());
  });
});
