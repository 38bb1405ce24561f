/** The table of the host firewall in the kernel: its verdicts on real packets, and its guard. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import * as fc from '../../base/core/random.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { readChains } from '../../base/kernel/index.ts';
import { entriesOf } from '../../features/block/host.test-support.ts';
import { firewallFeature } from '../../features/firewall/feature.ts';
import { ruleOf } from '../../features/firewall/firewall.test-support.ts';
import { HostFirewall } from '../../features/firewall/index.ts';
import * as model from '../../features/trace/firewall/model.test-support.ts';
import { HOST_CLIENTS_TABLE } from '../../network/datapath/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';
import { needsNetfilter } from '../support/needs.ts';
import { Packet } from '../support/packet.ts';
import { addDevice, indexOf, ip, sendFrom, startProbe } from './probe.ts';

enterOwnNamespace();

const [STRANGER, HOST2, HOST2_V6] = ['203.0.113.5', '198.51.100.130', '2001:db8:100::1'];
const SETS = new Map(Object.entries(model.SETS).map(([name, texts]) => [name, entriesOf(...texts)]));

function packetOf(source: string, { protocol, port }: model.ModelPort, sourcePort = 40_000): Packet {
  const packet = new Packet().ip({ source, destination: source.includes(':') ? '2001:db8::7' : '192.0.2.7' });
  if (protocol === 'TCP') return packet.tcp({ sourcePort, destinationPort: port, flags: 'S' });
  return protocol === 'UDP' ? packet.udp({ sourcePort, destinationPort: port }) : packet.icmp({ type: port });
}

const tcp = (source: string, port: number, sourcePort?: number): Packet =>
  packetOf(source, { protocol: 'TCP', port }, sourcePort);

/** Returns the names of weir's tables, without the process of a guard. */
function tables(): string[] {
  const names = readChains().flatMap(({ table }) => (table.startsWith('weir') ? table : []));
  return [...new Set(names)].map((name) => name.replace(/-\d+ $/, '-guard')).toSorted();
}

describe('the table of the host firewall', needsNetfilter(), () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'weir-firewall-'));
  let firewall: HostFirewall, clusterHosts: string[], far: number;

  const open = (): HostFirewall =>
    new HostFirewall({
      ...{
        stateDir,
        supervisor: new Supervisor(silentLog),
        log: silentLog,
        applyMode: () => {},
        exits: () => [],
      },
      host: { name: 'one', labels: [model.NODE_LABEL] },
      masqueradePorts: { first: 61_000, last: 61_999 },
      clusterHosts: () => clusterHosts,
      ownPorts: () => ({ cluster: [], world: [] }),
      sets: (name) => SETS.get(name),
    });
  const setList = (list: string): void => firewall.apply([ruleOf(list)], () => {});
  const withGuard = (): string[] => [
    'weir-firewall',
    ...(firewall.guard.isSupported ? ['weir-firewall-guard'] : []),
  ];

  /** Resolves to the packets that pass, when all others are counted as dropped. */
  function passing(packets: Packet[]): Promise<boolean[]> {
    const dropped = (): number => firewall.counters()?.dropped.packets ?? 0;
    const [earlier, arrived] = [dropped(), sendFrom(far, packets)];
    return eventually(() => {
      const result = arrived();
      assert.equal(result.filter((each) => !each).length, dropped() - earlier);
      return result;
    });
  }

  before(() => {
    startProbe();
    addDevice('eth0');
    ip('address add 192.0.2.7/24 dev eth0', 'address add 2001:db8::7/64 dev eth0 nodad');
    far = indexOf('eth0-far');
  });
  beforeEach(async () => {
    clusterHosts = [];
    await (firewall = open()).commit();
  });
  afterEach(async () => {
    firewall.apply([], () => {});
    await firewall.setMode('enforce');
    await firewall.close();
  });
  after(() => rmSync(stateDir, { recursive: true }));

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
    for (const [at, rules] of fc.sample(model.hostRulesWithSets, sized(20, 300)).entries()) {
      clusterHosts = at % 2 === 0 ? [] : [HOST2, HOST2_V6];
      firewall.apply(parsePolicy(JSON.stringify(rules), 'random'), () => {});
      const passed = await passing(packets);
      const wrong = cases.filter(({ address, to }, index) => {
        const client = { address, ...(clusterHosts.includes(address) && { isClusterHost: true as const }) };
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
    clusterHosts = [HOST2];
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
    firewall = open();
    assert.deepEqual(
      [await passing([tcp(STRANGER, 80), tcp(STRANGER, 81)]), tables()],
      [[true, false], withGuard()],
    );
    await firewall.commit();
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
    firewall = open();
    await firewall.commit();
  });
});
