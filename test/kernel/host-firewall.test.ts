/** The table of the host firewall in the kernel: its verdicts on real packets, and its guard. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, test } from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { PacketSocket, readCounters } from '../../base/kernel/index.ts';
import { entriesOf } from '../../features/block/host.test-support.ts';
import { firewallFeature, stampsSubsystem } from '../../features/firewall/feature.ts';
import { clearFormerStamps } from '../../features/firewall/index.ts';
import * as model from '../../features/trace/firewall/model.test-support.ts';
import { HOST_CLIENTS_TABLE } from '../../network/datapath/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import type { Packet } from '../support/packet.ts';
import {
  cluster,
  far,
  firewall,
  HOST2,
  HOST2_V6,
  nft,
  open,
  packetOf,
  passing,
  setList,
  SETS,
  stateDir,
  STRANGER,
  tables,
  tcp,
  udp,
  useFirewall,
  withGuard,
} from './firewall-rig.ts';
import { framed, sendFrom, startProbe } from './probe.ts';

enterOwnNamespace();

/** Sends a packet that the probe lets pass, so that conntrack keeps its connection. */
async function connect(packet: () => Packet): Promise<void> {
  using socket = new PacketSocket(far);
  socket.send(framed(packet(), 64));
  assert.deepEqual(await passing([packet()]), [true]);
}

/** Resolves to the number of these allowed packets that the table has checked, because the guard left them unstamped. */
async function checked(...packets: Packet[]): Promise<number | undefined> {
  nft('insert rule inet weir-firewall to-host meta l4proto { udp, icmp } counter');
  assert.ok(!(await passing(packets)).includes(false));
  const count = readCounters({ family: 'inet', table: 'weir-firewall' }).get('to-host')?.packets;
  firewall.repair();
  return count;
}

describe('the table of the host firewall', () => {
  useFirewall();

  test('lets pass exactly what random rules allow, alone and in a cluster', async () => {
    const ports = (['TCP', 'UDP'] as const).flatMap((protocol) =>
      model.PORTS.map((port) => ({ protocol, port })),
    );
    const cases = model.OUTSIDE.flatMap((address) => {
      const icmps: model.ModelPort[] = address.includes(':')
        ? [{ protocol: 'ICMPv6', port: 128 }]
        : [8, 13].map((port) => ({ protocol: 'ICMP', port }));
      return [...ports, ...icmps].map((to) => ({ address, to }));
    });
    const packets = cases.map(({ address, to }) => packetOf(address, to));
    for (const [at, rules] of (
      await fc.sample(model.hostRulesWithSets, { numRuns: sized(20, 300) })
    ).entries()) {
      cluster.hosts = at % 2 === 0 ? [] : [HOST2, HOST2_V6];
      firewall.apply(parsePolicy(JSON.stringify(rules), 'random'), () => {});
      const passed = await passing(packets);
      const wrong = cases.filter(({ address, to }, index) => {
        const client = { address, ...(cluster.hosts.includes(address) && { isClusterHost: true as const }) };
        return passed[index] !== model.isAllowed(rules, client, to);
      });
      assert.deepEqual(wrong, [], JSON.stringify(rules));
    }
  });

  test('joins ranges that contain or touch each other, up to the last address and port', async () => {
    const toPorts = [
      { ports: [{ port: '80', endPort: 90 }, { port: '81' }, { port: '91' }, { port: '65535' }] },
    ];
    const fromCIDR = ['198.51.100.0/24', '198.51.100.1/32', '198.51.101.0/24', '2001:db8:100::/48', '::/80'];
    firewall.apply(
      parsePolicy(JSON.stringify([{ nodeSelector: {}, ingress: [{ fromCIDR, toPorts }] }]), 'a'),
      () => {},
    );
    const allowed = [tcp('198.51.100.9', 85), tcp('198.51.101.255', 91), tcp(HOST2_V6, 65_535)];
    const denied = [tcp('198.51.102.0', 85), tcp('198.51.100.9', 92), tcp('2001:db8:101::', 80)];
    assert.deepEqual(await passing([...allowed, ...denied]), [true, true, true, false, false, false]);
  });

  test('takes a masquerade port of another host for one of its containers', async () => {
    cluster.hosts = [HOST2];
    setList('remote-node:80, world:81');
    const packets = [80, 81].flatMap((port) => [
      tcp(HOST2, port),
      tcp(HOST2, port, 61_000),
      tcp(STRANGER, port),
    ]);
    assert.deepEqual(await passing(packets), [true, false, false, false, true, true]);
  });

  test('in audit mode counts what it would drop and has no guard, and in the mode off it is gone', async () => {
    setList('world:80');
    assert.deepEqual(tables(), withGuard());
    await firewall.setMode('audit');
    assert.deepEqual(await passing([tcp(STRANGER, 80), tcp(STRANGER, 81)]), [true, true]);
    assert.deepEqual([firewall.counters()?.audited.packets, tables()], [1, ['weir-firewall']]);
    await firewall.setMode('off');
    assert.deepEqual(tables(), []);
  });

  test('is written again after it was deleted, and the next process takes it over', async () => {
    setList('world:80');
    execFileSync('nft', ['delete table inet weir-firewall']);
    assert.deepEqual(firewall.counters()?.dropped, { packets: 0, bytes: 0 });
    firewall.restoreIfGone();
    assert.deepEqual(tables(), withGuard());
    await firewall.save();
    await firewall.close();
    open();
    assert.deepEqual(
      [await passing([tcp(STRANGER, 80), tcp(STRANGER, 81)]), tables()],
      [[true, false], withGuard()],
    );
    await firewall.commit();
  });

  test('checks an open connection once for each version of the rules, but each ping', async (context) => {
    setList('198.51.100.0/24, [2001:db8:100::]/48');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    const open4 = (): Packet => udp(HOST2, 53, 41_000);
    const open6 = (): Packet => udp(HOST2_V6, 53, 41_000);
    const ping = (): Packet => packetOf(HOST2, { protocol: 'ICMP', port: 8 });
    for (const packet of [open4, open6, ping]) await connect(packet);
    assert.deepEqual(
      [await checked(open4(), open6()), await checked(ping(), udp(HOST2, 53, 41_001))],
      [0, 1],
    );
    setList('world:53/udp');
    assert.deepEqual([await checked(open4(), open6()), await checked(open4(), open6())], [2, 2]);
    await clearFormerStamps(firewall.stamp!);
    assert.equal(await checked(open4(), open6()), 0);

    // The current stamp is not cleared, so these packets have it before they reach the guard.
    await clearFormerStamps(firewall.stamp!);
    const stamped = `type filter hook prerouting priority -160; ct label ${firewall.stamp![0]} counter`;
    nft(`table inet early {\n chain stamped { ${stamped}; }\n}\n`);
    context.after(() => nft('delete table inet early'));
    await passing([open4(), open6()]);
    assert.equal(readCounters({ family: 'inet', table: 'early' }).get('stamped')?.packets, 2);
  });

  test('gives an open connection the stamp of new rules in the background', async (context) => {
    const packet = (): Packet => udp(STRANGER, 53, 45_000);
    setList('world:53/udp');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    // only the agent can check the inputs of a subsystem, so their type is never
    const stamps = await stampsSubsystem.open({
      hostFirewall: firewall,
      supervisor: new Supervisor(silentLog),
    } as never);
    context.after(() => stamps.close?.());
    await stamps.serve?.();
    await connect(packet);
    for (const port of [54, 55]) {
      setList(`world:53/udp, world:${port}/udp`);
      await eventually(async () => assert.equal(await checked(packet()), 0));
    }
  });

  test('cuts an open connection after a change of its rule, of a set or of the hosts of the cluster', async () => {
    const changes = [
      () => setList('@changing:54/udp'),
      () => SETS.set('changing', entriesOf(STRANGER)),
      () => (cluster.hosts = [HOST2]),
    ];
    for (const [at, change] of changes.entries()) {
      const packet = (): Packet => udp(HOST2, 53, 42_000 + at);
      SETS.set('changing', entriesOf(HOST2));
      cluster.hosts = ['198.51.100.131'];
      setList(at === 2 ? 'world:53/udp' : '@changing:53/udp');
      await firewall.commit();
      await connect(packet);
      change();
      await firewall.commit();
      assert.deepEqual(await passing([packet(), packet()]), [false, false], String(change));
    }
  });

  test('keeps a revoked connection cut without the agent, also if a rule set with the former rules is loaded', async (context) => {
    const packet = (): Packet => udp(STRANGER, 53, 43_000);
    setList('world:53/udp');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    await connect(packet);
    const saved = nft('list ruleset inet');
    const withLabels = (): string[] => nft('list table inet weir-firewall').match(/ct label.*/g) ?? [];
    const rules = withLabels();
    setList('world:54/udp');
    await firewall.close();
    for (const script of ['flush ruleset', saved]) {
      nft(`flush ruleset\n${script}`);
      if (script !== saved) startProbe();
      const arrived = sendFrom(far, [packet(), udp(STRANGER, script === saved ? 68 : 54, 67)]);
      await eventually(() => assert.deepEqual(arrived(), [false, true]));
    }
    assert.deepEqual([withLabels(), rules.length], [rules, 17]);
    await open().commit();
  });

  test('admits no connection for good that the audit mode or a change by another program has let pass', async (context) => {
    const packet = (): Packet => udp(STRANGER, 53, 44_000);
    setList('world:54/udp');
    if (!firewall.guard.isSupported) return context.skip('the kernel has no owned tables');
    await firewall.setMode('audit');
    await connect(packet);
    await firewall.setMode('enforce');
    nft('insert rule inet weir-firewall from-world return');
    const arrived = sendFrom(far, [packet(), packet(), udp(STRANGER, 54, 44_000)]);
    await eventually(() => assert.deepEqual(arrived(), [false, false, true]));
    firewall.repair();
    assert.deepEqual(await passing([packet()]), [false]);
  });

  test('goes with the cleanup, which says so only if there was one', async () => {
    const config = {
      nodeName: 'one',
      nodeAddress: undefined,
      stateDir,
      runDir: stateDir,
      logLevel: 'error',
      logFormat: 'json',
    } as const;
    const cleanUp = async (): Promise<string> => String(await firewallFeature.cleanUp?.(config));
    setList('world:80');
    await firewall.save();
    await firewall.close();
    execFileSync('nft', [`add table ip ${HOST_CLIENTS_TABLE}; add chain ip ${HOST_CLIENTS_TABLE} a`]);
    const line = await cleanUp();
    assert.match(line, /^host firewall lifted: .*inet weir-firewall/);
    assert.ok(line.includes(HOST_CLIENTS_TABLE));
    assert.deepEqual([tables(), await cleanUp()], [[], '']);
    open();
    await firewall.commit();
  });
});
