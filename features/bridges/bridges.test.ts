import assert from 'node:assert/strict';
import { release } from 'node:os';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { Listeners, monotonicClock, type TaskOptions } from '../../base/core/index.ts';
import { mockOf, sketchOf } from '../../base/core/sketch.test-support.ts';
import { mockConnections } from '../../base/kernel/connections.test-support.ts';
// past the index: only root can join the groups of netfilter's socket.
import { libc } from '../../base/kernel/ebpf/libbpf.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { BridgePhase } from '../../bpf/index.ts';
import { ADMITTED } from '../../network/datapath/index.ts';
import { Bridges } from './bridges.ts';
import { gateAtBoot, isChosen, saveChoice } from './choice.ts';
import { BridgedContainers, type Waiting } from './containers.ts';
import { DockerState } from './docker-state.ts';
import { Gate } from './gate.ts';
import { endpointAt, HostLinks } from './host.test-support.ts';
import { HostPorts } from './ports.ts';

type Sources = ConstructorParameters<typeof Bridges>[0];

/** A host whose gate, maps and containers only note the steps that they get. */
class World extends HostLinks {
  readonly steps: string[] = [];
  readonly config = {
    stateDir: temporaryFolder(),
    bridges: 'manual' as Sources['config']['bridges'],
    bpffs: '',
  };
  settings = { phase: -1, proxyMac: '00:00:00:00:00:00', relayCommand: '' };
  hasGate = false;
  hasDocker = true;
  waiting: Waiting[] = [];
  /** Whether a container has its rules already. */
  hasEndpoint = false;
  task: TaskOptions | undefined;
  onLinks: Parameters<Netlink['watch']>[0] | undefined;
  wakes = 0;
  ignored: string[] = [];
  readonly dockerd: { proxyPath?: string } = {};
  /** Further endpoints of the datapath, and the addresses whose containers were looked up. */
  readonly inDatapath: { addresses: string[]; isBridged: true | undefined }[] = [];
  readonly lookedUp: string[] = [];

  constructor(context: TestContext) {
    super();
    const { mock } = context;
    mock.method(libc(), 'bind', () => 0);
    mock.method(Netlink, 'open', () => Object.assign(this.netlink, { close: () => {} }));
    mock.method(monotonicClock, 'now', () => 10_000);
    mock.getter(Gate, 'exists', () => this.hasGate);
    mock.method(Gate.prototype, 'write', () => this.steps.push('gate'));
    mock.method(Gate.prototype, 'remove', () => void this.steps.push('no gate'));
    mock.method(DockerState.prototype, 'read', () =>
      this.hasDocker ? { bridges: [], endpoints: [endpointAt(3), endpointAt(5)] } : undefined,
    );
    mock.getter(BridgedContainers.prototype, 'waiting', () => this.waiting);
    for (const name of ['removeEnded', 'connectNew', 'settled', 'removeBridges'] as const)
      mock.method(BridgedContainers.prototype, name, async () => void this.steps.push(name));
  }

  open(): Bridges {
    const note = (step: string) => async () => void this.steps.push(step);
    const endpoints = () =>
      this.hasEndpoint ? [{ key: 'a', isBridged: true as const, port: {}, addresses: [] }] : [];
    const set = (_: unknown, settings: World['settings']): void => {
      const name = Object.entries(BridgePhase).find(([, phase]) => phase === settings.phase)?.[0];
      if (settings.phase !== this.settings.phase) this.steps.push(name ?? '');
      this.settings = settings;
    };
    const maps = {
      bridges: { get: () => this.settings, set },
      published: { replace: () => void this.steps.push('published') },
    };
    const start = (task: TaskOptions) => (
      (this.task = task),
      { wake: () => void this.wakes++, stop: note('stop') }
    );
    const watch: Netlink['watch'] = (onLinks) => {
      this.onLinks = onLinks;
      return { [Symbol.dispose]: () => (this.onLinks = undefined) };
    };
    return new Bridges(
      sketchOf<Sources>({
        config: this.config,
        datapath: {
          netlink: Object.assign(this.netlink, { watch }),
          object: { program: () => 0, maps },
          endpoints: { list: () => [...endpoints(), ...this.inDatapath] },
        },
        endpoints: {
          list: () => [...endpoints(), { key: 'on weir' }],
          containers: () => [],
          sandboxOf: (address) => void this.lookedUp.push(address),
          remove: async (key) => note(`remove ${key}`)(),
        },
        networks: {
          bridges: () => (this.hasEndpoint ? [{ id: 'shop', name: 'shop', ignored: this.ignored }] : []),
          removeBridge: note('remove shop'),
        },
        dockerd: { current: () => this.dockerd },
        files: { verify: () => assert.fail('unreadable') },
        holdQueries: () => void this.steps.push('release queries'),
        onStarting: Object.assign(new Listeners(), { emit: () => [void this.steps.push('follow')] }),
        supervisor: { start },
      }),
    );
  }
}

/** Returns an agent that has started with the rules chosen. */
async function resumed(context: TestContext, change: Partial<World> = {}) {
  const world = Object.assign(new World(context), change);
  await saveChoice(world.config, true);
  const bridges = world.open();
  context.after(() => bridges.close());
  await bridges.resume();
  return { world, bridges, steps: () => world.steps.splice(0).join(', ') };
}

const UPDATE = 'removeEnded, published, connectNew, removeBridges';

test('running containers get programs that let all pass, then their rules, and the gate comes last', async (context) => {
  const { world, bridges, steps } = await resumed(context);
  assert.equal(steps(), `PHASE_PASSING, ${UPDATE}, settled, PHASE_ADOPTING, PHASE_ENFORCING, gate`);
  assert.deepEqual([bridges.covers('container-3'), bridges.covers('other')], [true, false]);
  assert.notEqual(world.settings.proxyMac, '00:00:00:00:00:00');
});

test('rules that hold for a container are not suspended to take over others', async (context) => {
  const { steps } = await resumed(context, { hasEndpoint: true });
  assert.equal(steps(), `PHASE_ENFORCING, ${UPDATE}, settled, gate`);
});

test('behind an existing gate the rules hold at once, and without dockerd no port or bridge is forgotten', async (context) => {
  const { world, bridges, steps } = await resumed(context, { hasGate: true, hasDocker: false });
  const update = async () => world.task?.run(new AbortController().signal, () => {});
  await bridges.turn(true);
  assert.deepEqual(
    [steps(), await update(), steps()],
    ['PHASE_ENFORCING', 30_000, 'removeEnded, connectNew, gate'],
  );
  const { proxyMac } = world.settings;
  [world.hasDocker, world.waiting] = [true, [{ device: 'veth', since: 10_000 }]];
  assert.deepEqual([await update(), steps(), world.settings.proxyMac], [10, `${UPDATE}, gate`, proxyMac]);
});

test('turning the rules off is stored, lets all pass first, and removes only the endpoints on bridges', async (context) => {
  const { world, bridges, steps } = await resumed(context, { hasEndpoint: true });
  steps();
  await bridges.turn(false);
  assert.equal(
    steps(),
    'stop, settled, PHASE_PASSING, release queries, no gate, published, remove a, remove shop, follow',
  );
  assert.deepEqual(
    [isChosen(world.config), bridges.status(), bridges.covers('container-3')],
    [false, undefined, false],
  );
});

test('an agent whose rules are off removes what an earlier one has left, and otherwise nothing', async (context) => {
  const world = new World(context);
  for (const [hasGate, hasEndpoint] of [
    [false, false],
    [true, false],
    [false, true],
  ] as const) {
    await Object.assign(world, { hasGate, hasEndpoint }).open().resume();
    assert.equal(world.steps.splice(0).includes('no gate'), hasGate || hasEndpoint);
  }
});

test('the setting bridges replaces the stored choice, and no command changes it', async (context) => {
  const world = new World(context);
  const bridges = world.open();
  await saveChoice(world.config, true);
  assert.equal(bridges.status()?.state, 'warning');
  world.config.bridges = 'off';
  await assert.rejects(bridges.turn(true), { code: 'BRIDGES_FIXED' });
  bridges.requirePossible(false);
  await bridges.resume();
  assert.equal(isChosen({ stateDir: world.config.stateDir }), false);
  world.config.bridges = 'on';
  await assert.rejects(bridges.turn(false), { code: 'BRIDGES_FIXED' });
});

test('a container counts as cut off at once after a refusal, and otherwise after five seconds', async (context) => {
  const { world, bridges } = await resumed(context, { hasEndpoint: true });
  world.waiting = [{ device: 'new', since: 5_000 }];
  assert.deepEqual(bridges.status(), {
    state: 'ok',
    message: "rules hold on Docker's bridges, for 1 container",
  });
  const refused = { since: 10_000, endpoint: endpointAt(3), refusal: { reason: 'a bad label', at: 0 } };
  world.waiting.push({ ...refused, device: 'a' }, { ...refused, device: 'b' });
  world.waiting.push({ device: 'c', since: 4_999, endpoint: endpointAt(4) }, { device: 'd', since: 0 });
  assert.deepEqual(bridges.status(), {
    state: 'failure',
    message:
      'web3 is cut off: a bad label; web4 is cut off: it waits for its rules; d is cut off: Docker has no record of this port',
  });
});

test('the boot writes the gate only if the rules are chosen, and it is missing', async (context) => {
  const world = new World(context);
  assert.equal(gateAtBoot(world.config), false);
  await saveChoice(world.config, true);
  assert.equal(gateAtBoot(world.config), true);
  world.hasGate = true;
  assert.deepEqual([gateAtBoot(world.config), world.steps], [false, ['gate']]);
});

test('a changed link and a status start an update, a changed address does not, and the end stops watching', async (context) => {
  const { world, bridges } = await resumed(context);
  const closeGate = context.mock.method(Gate.prototype, 'close', () => {});
  const refresh = context.mock.method(HostPorts.prototype, 'refresh', () => {});
  world.onLinks?.('address', []);
  assert.equal(world.wakes, 0);
  world.onLinks?.('link', ['veth0000003']);
  assert.deepEqual([world.wakes, refresh.mock.calls[0]?.arguments], [1, [['veth0000003']]]);
  assert.match(bridges.status()?.message ?? '', /for 0 containers$/);
  assert.equal(world.wakes, 2);
  await bridges.close();
  assert.deepEqual([world.onLinks, closeGate.mock.callCount()], [undefined, 1]);
});

test('a start that fails turns the rules off again, unless they were chosen before', async (context) => {
  const world = new World(context);
  context.mock.method(Bridges.prototype, 'requirePossible', () => {});
  Object.assign(world.steps, { push: (step: string) => assert.notEqual(step, 'gate', 'no nftables') });
  for (const wasChosen of [false, true]) {
    await saveChoice(world.config, wasChosen);
    const bridges = world.open();
    await assert.rejects(bridges.turn(true), /no nftables/);
    assert.deepEqual([bridges.isOn, isChosen(world.config)], [false, wasChosen]);
  }
});

test('the status warns if the queries of new containers are not held back', async (context) => {
  const { bridges, world } = await resumed(context);
  mockOf(Gate.prototype, 'write').mockImplementation(function (this: Gate) {
    this.queryFailure = 'no BTF';
  });
  await world.task?.run(new AbortController().signal, () => {});
  assert.equal(bridges.status()?.state, 'warning');
  assert.match(bridges.status()?.message ?? '', /can send DNS queries before its rules hold.*\(no BTF\)$/);
});

test('turning the rules on again checks nothing and starts nothing anew', async (context) => {
  const { bridges, steps } = await resumed(context);
  steps();
  await bridges.turn(true);
  await bridges.resume();
  assert.equal(steps(), '');
});

test("the rules are not turned on without Docker's files, which turning them off does not need", async (context) => {
  const world = new World(context);
  const bridges = world.open();
  await assert.rejects(bridges.turn(true), { code: 'BRIDGES_UNSUPPORTED', message: /Docker's files/ });
  assert.deepEqual([isChosen(world.config), world.steps], [false, []]);
  await bridges.turn(false);
});

test('the status names the options of a bridge that need the driver', async (context) => {
  const { bridges } = await resumed(context, { hasEndpoint: true, ignored: ['weir.span=cluster'] });
  assert.equal(bridges.status()?.state, 'warning');
  assert.match(bridges.status()?.message ?? '', /^network shop: weir.span=cluster cannot work on a bridge/);
});

test("an update follows the name of Docker's proxy, and the end stops following Docker's records", async (context) => {
  const { world, bridges } = await resumed(context);
  const closeRecords = context.mock.method(DockerState.prototype, 'close');
  world.dockerd.proxyPath = '/opt/a-long-name-of-a-proxy';
  await world.task?.run(new AbortController().signal, () => {});
  await bridges.close();
  assert.deepEqual([world.settings.relayCommand, closeRecords.mock.callCount()], ['a-long-name-of-', 1]);
});

test('the open connections are read only for the containers that a start takes over', async (context) => {
  const world = new World(context);
  mockConnections(context, [], []);
  const endpointOf = (address: string, isBridged?: true) => ({ addresses: [address], isBridged });
  world.inDatapath.push(endpointOf('172.18.0.2', true));
  context.mock.getter(Gate, 'exists', () => {
    // The port joins between the first list of the endpoints and the second.
    queueMicrotask(() => world.inDatapath.push(endpointOf('172.18.0.3', true), endpointOf('10.210.0.2')));
    return false;
  });
  await saveChoice(world.config, true);
  const bridges = world.open();
  context.after(() => bridges.close());
  await bridges.resume();
  assert.deepEqual(world.lookedUp, ['172.18.0.3']);
});

test('the boot writes no gate in front of a running container, unless the kernel may have lost one', async (context) => {
  const world = new World(context);
  await saveChoice(world.config, true);
  world.addPort(3);
  world.addPort(4, { group: ADMITTED });
  const mayHaveLost = release().localeCompare('5.12', 'en', { numeric: true }) < 0;
  assert.equal(gateAtBoot(world.config), mayHaveLost);
  world.netlink.setGroup(3, ADMITTED);
  const close = context.mock.method(Gate.prototype, 'close', () => {});
  assert.deepEqual([gateAtBoot(world.config), close.mock.callCount()], [true, 1]);
});
