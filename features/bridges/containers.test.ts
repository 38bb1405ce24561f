import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { monotonicClock, silentLog } from '../../base/core/index.ts';
import { mockOf, sketchOf } from '../../base/core/sketch.test-support.ts';
import { BridgePhase } from '../../bpf/index.ts';
import type { BridgeEndpoint } from '../../driver/index.ts';
import { ADMITTED, type BridgePort, BridgePorts } from '../../network/datapath/index.ts';
import { BridgedContainers, type ContainerSources } from './containers.ts';
import { BRIDGE, endpointAt, HostLinks, portName } from './host.test-support.ts';
import { HostPorts } from './ports.ts';

const STRICT = {
  ...BRIDGE,
  id: 'strict-id',
  name: 'strict',
  device: 'lxcbr0',
  options: { 'weir.egress': 'none' },
};

class World extends HostLinks {
  now = 0;
  phase: number = BridgePhase.PHASE_ENFORCING;
  /** Why containers cannot join. */
  refusal: string | undefined;
  networksOfContainer = ['shop'];
  held: readonly string[] = [];
  /** The steps since the last update. */
  readonly steps: string[] = [];
  readonly bridges = new Map<string, { id: string }>();
  readonly endpoints = new Map<string, { networkId: string; port: BridgePort; state: 'ready' }>();

  sources(): ContainerSources {
    const list = () => Array.from(this.endpoints, ([key, each]) => ({ key, ...each }));
    const inDatapath = () =>
      list().map(({ port, ...each }) => ({
        ...each,
        ...port,
        hostInterface: port.name,
        isBridged: true as const,
      }));
    return sketchOf<ContainerSources>({
      datapath: {
        netlink: this.netlink,
        endpoints: { list: inDatapath },
        object: { program: () => 0, maps: { bridges: { get: () => ({ phase: this.phase }) } } },
      },
      endpoints: {
        list,
        ofContainer: list,
        create: async ({ endpointId, networkId, port }) => {
          this.endpoints.set(endpointId, { networkId, port: port!, state: 'ready' });
          return '';
        },
        join: async ({ endpointId }) => {
          this.steps.push(`join ${endpointId}`);
          if (this.refusal !== undefined) throw new Error(this.refusal);
          return {};
        },
        remove: async (key) => void this.endpoints.delete(key),
      },
      networks: {
        bridges: () => [...this.bridges.values()],
        addBridge: async (network) => void this.bridges.set(network.id, network),
        removeBridge: async (id) => void this.bridges.delete(id),
      },
      policyLabels: { checkOptions: async () => [] },
      runtime: {
        namespaceOf: () => undefined,
        containerIn: async () => ({ id: 'container', networks: this.networksOfContainer }),
      },
      dockerd: { current: () => ({}) },
      onStarting: { emit: () => [void this.steps.push('prepare')] },
      holdQueries: (sandboxes) => void (this.held = sandboxes),
      log: silentLog,
    });
  }
}

/** Returns a host with the port 3. `update` does what the agent does after each change, and returns the steps. */
function setUp(context: TestContext) {
  const world = new World();
  world.addPort(3);
  context.mock.method(monotonicClock, 'now', () => world.now);
  context.mock.method(BridgePorts.prototype, 'admit', async ({ ifindex }: BridgePort) => {
    world.steps.push(`admit ${ifindex}`);
    world.netlink.setGroup(ifindex, ADMITTED);
  });
  const agent = { containers: new BridgedContainers(world.sources()) };
  const update = async (endpoints?: BridgeEndpoint[], bridges = [BRIDGE]): Promise<string[]> => {
    const ports = new HostPorts(world.netlink);
    await agent.containers.removeEnded(ports);
    for (let count = 0; count < 2; count++)
      agent.containers.connectNew(ports, endpoints && { bridges, endpoints });
    await agent.containers.settled();
    return world.steps.splice(0);
  };
  return { world, agent, update };
}

const CONNECTED = ['join endpoint-3', 'prepare', 'admit 3'];

test('a port waits until Docker has its record, and is admitted once, after its container has joined', async (context) => {
  const { world, agent, update } = setUp(context);
  assert.deepEqual(await update([]), []);
  assert.deepEqual([agent.containers.waiting, world.held], [[{ device: portName(3), since: 0 }], []]);
  assert.deepEqual(await update([endpointAt(3)]), CONNECTED);
  assert.deepEqual([agent.containers.waiting, world.held], [[], ['/var/run/docker/netns/sandbox-3']]);
  assert.deepEqual([await update([endpointAt(3)]), world.held], [[], []]);
  const network = {
    id: 'shop-id',
    name: 'shop',
    internal: false,
    pools: ['172.18.0.0/16'],
    gateway4: '172.18.0.1',
  };
  assert.deepEqual([...world.bridges.values()], [{ ...network, policy: {}, ignored: [] }]);
});

test('a container that cannot join has no endpoint, stays behind the gate, and is tried again after five seconds', async (context) => {
  const { world, agent, update } = setUp(context);
  world.refusal = 'a bad label';
  assert.deepEqual(await update([endpointAt(3)]), ['join endpoint-3']);
  assert.deepEqual([agent.containers.waiting[0]?.refusal?.reason, world.endpoints.size], ['a bad label', 0]);
  [world.refusal, world.now] = [undefined, 4_999];
  assert.deepEqual(await update([endpointAt(3)]), []);
  world.now++;
  assert.deepEqual(await update([endpointAt(3)]), CONNECTED);
});

test('no port of a container is admitted before it has joined its bridge with options', async (context) => {
  const { world, update } = setUp(context);
  const bridges = [
    BRIDGE,
    STRICT,
    { ...STRICT, id: 'unused-id', name: 'unused' },
    { ...BRIDGE, id: 'plain-id', name: 'plain' },
  ];
  world.networksOfContainer = ['shop', 'strict', 'plain'];
  assert.deepEqual(await update([endpointAt(3)], bridges), ['join endpoint-3']);
  world.addPort(4, { master: 2 });
  const steps = await update(
    [endpointAt(3), endpointAt(4, { bridge: STRICT, sandbox: 'sandbox-3' })],
    bridges,
  );
  assert.deepEqual(steps, ['join endpoint-3', 'join endpoint-4', 'prepare', 'admit 3', 'admit 4']);
});

test('a step of a build passes the gate without an endpoint, and its queries are not held', async (context) => {
  const { world, update } = setUp(context);
  assert.deepEqual(await update([endpointAt(3, { containerId: undefined })]), ['prepare']);
  assert.deepEqual([world.links.get(3)?.group, world.endpoints.size, world.held], [ADMITTED, 0, []]);
});

test('no queries are held while the rules are being turned on', async (context) => {
  const { world, update } = setUp(context);
  world.phase = BridgePhase.PHASE_PASSING;
  assert.deepEqual([await update([endpointAt(3)]), world.held], [CONNECTED, []]);
});

test("a port of another program's bridge does not wait, also while dockerd is away", async (context) => {
  const { world, agent, update } = setUp(context);
  world.addPort(4, { master: 2 });
  await update();
  assert.equal(agent.containers.waiting.length, 2);
  for (const endpoints of [[], undefined]) {
    await update(endpoints);
    const { foreign, waiting } = agent.containers;
    assert.deepEqual([foreign, waiting.map(({ device }) => device)], [[portName(4)], [portName(3)]]);
  }
  world.links.delete(3);
  await update();
  assert.deepEqual(agent.containers.waiting, []);
});

test('an endpoint and its bridge outlast their records, and end with the port', async (context) => {
  const { world, agent, update } = setUp(context);
  await update([endpointAt(3)]);
  world.bridges.set('empty-id', { id: 'empty-id' }).set('kept-id', { id: 'kept-id' });
  await update([]);
  await agent.containers.removeBridges([{ ...BRIDGE, id: 'kept-id' }]);
  assert.deepEqual([world.endpoints.size, [...world.bridges.keys()]], [1, ['shop-id', 'kept-id']]);
  world.links.delete(3);
  await update([]);
  await agent.containers.removeBridges([]);
  assert.deepEqual([world.endpoints.size, world.bridges.size], [0, 0]);
});

test('a container joins again if its port has lost its group, or its bridge has another MAC address', async (context) => {
  const { world, update } = setUp(context);
  await update([endpointAt(3)]);
  world.netlink.setGroup(3, 0);
  assert.deepEqual(await update([endpointAt(3)]), CONNECTED);
  Object.assign(world.links.get(1)!, { mac: '02:00:00:00:00:09' });
  assert.deepEqual(await update([endpointAt(3)]), CONNECTED);
});

test('a new agent leaves admitted ports alone, and connects the others', async (context) => {
  const { world, agent, update } = setUp(context);
  await update([endpointAt(3)]);
  agent.containers = new BridgedContainers(world.sources());
  assert.deepEqual(await update([endpointAt(3)]), []);
  world.netlink.setGroup(3, 0);
  agent.containers = new BridgedContainers(world.sources());
  assert.deepEqual(await update([endpointAt(3)]), CONNECTED);
});

test('a bridge with IPv6 alone becomes a network without a gateway of IPv4', async (context) => {
  const { world, update } = setUp(context);
  const bridge = { ...BRIDGE, prefixes: ['fd00::1/64'] };
  await update([endpointAt(3, { bridge, addresses: { ipv6: 'fd00::3' } })], [bridge]);
  assert.deepEqual(world.bridges.get(BRIDGE.id), {
    ...{ id: BRIDGE.id, name: 'shop', internal: false, policy: {}, ignored: [] },
    ...{ pools: ['fd00::/64'], gateway6: 'fd00::1' },
  });
});

test('a container whose port vanishes while it joins is not reported as refused', async (context) => {
  const { world, agent, update } = setUp(context);
  mockOf(BridgePorts.prototype, 'admit').mockImplementation(async () => {
    world.links.delete(3);
    throw new Error('no such device');
  });
  await update([endpointAt(3)]);
  assert.deepEqual([agent.containers.waiting[0]?.refusal, world.endpoints.size], [undefined, 0]);
});

test('a port that is admitted keeps its endpoint if another port of its container fails', async (context) => {
  const { world, agent, update } = setUp(context);
  world.addPort(4, { master: 2 });
  mockOf(BridgePorts.prototype, 'admit').mockImplementation(async ({ ifindex }: BridgePort) =>
    assert.ok(ifindex === 3, 'no programs'),
  );
  await update([endpointAt(3), endpointAt(4, { bridge: STRICT, sandbox: 'sandbox-3' })], [BRIDGE, STRICT]);
  assert.deepEqual(
    [[...world.endpoints.keys()], agent.containers.waiting.map(({ refusal }) => refusal?.reason)],
    [['endpoint-3'], ['no programs']],
  );
});

test('the programs are verified before the first container needs them', (context) => {
  const prepare = context.mock.method(BridgePorts.prototype, 'prepare');
  setUp(context);
  assert.equal(prepare.mock.callCount(), 1);
});

test("the host asks for a container's MAC address after its admission, but only behind a gate", async (context) => {
  for (const phase of [BridgePhase.PHASE_ENFORCING, BridgePhase.PHASE_PASSING]) {
    context.mock.reset();
    const { world, update } = setUp(context);
    const neighbours = context.mock.method(world.netlink, 'neighbours');
    world.phase = phase;
    await update([endpointAt(3)]);
    assert.equal(neighbours.mock.callCount(), Number(phase === BridgePhase.PHASE_ENFORCING));
  }
});

test("a new agent connects an admitted port whose endpoint is not ready, and leaves weir's own endpoints alone", async (context) => {
  const { world, agent, update } = setUp(context);
  await update([endpointAt(3)]);
  Object.assign(world.endpoints.get('endpoint-3')!, { state: 'restoring' });
  const sources = world.sources();
  const [views, attached] = [sources.endpoints.list(), sources.datapath.endpoints.list()];
  const own = { key: 'own', state: 'ready', hostInterface: 'weir1', gatewayMac: '02:00:00:00:00:07' };
  Object.assign(sources.endpoints, { list: () => [...views, own] });
  Object.assign(sources.datapath.endpoints, { list: () => [...attached, own] });
  const remove = context.mock.method(sources.endpoints, 'remove');
  agent.containers = new BridgedContainers(sources);
  assert.deepEqual([await update([endpointAt(3)]), remove.mock.callCount()], [CONNECTED, 0]);
});

test('a port that was admitted after the last list of links does not join again', async (context) => {
  const { world, agent, update } = setUp(context);
  const earlier = new HostLinks();
  earlier.addPort(3);
  await update([endpointAt(3)]);
  await agent.containers.removeEnded(new HostPorts(earlier.netlink));
  assert.deepEqual([await update([endpointAt(3)]), world.endpoints.size], [[], 1]);
});

test('an update opens the namespaces only of the containers that are not admitted', async (context) => {
  const { world, agent, update } = setUp(context);
  const sources = world.sources();
  const namespaceOf = context.mock.method(sources.runtime, 'namespaceOf');
  agent.containers = new BridgedContainers(sources);
  await update([endpointAt(3)]);
  namespaceOf.mock.resetCalls();
  await update([endpointAt(3), endpointAt(4)]);
  assert.equal(namespaceOf.mock.callCount(), 0);
  world.addPort(4);
  await update([endpointAt(3), endpointAt(4)]);
  const opened = new Set(namespaceOf.mock.calls.map(({ arguments: [path] }) => path));
  assert.deepEqual([...opened], ['/var/run/docker/netns/sandbox-4']);
});

test('a bridge without endpoints is removed, although another bridge has one', async (context) => {
  const { world, agent, update } = setUp(context);
  world.addPort(4, { master: 2 });
  await update([endpointAt(3), endpointAt(4, { bridge: STRICT })], [BRIDGE, STRICT]);
  world.bridges.set('a', { id: 'a' }).set('b', { id: 'b' }).set('c', { id: 'c' });
  await agent.containers.removeBridges(['a', 'b'].map((id) => ({ ...BRIDGE, id })));
  assert.deepEqual([...world.bridges.keys()].toSorted(), ['a', 'b', 'shop-id', 'strict-id']);
});
