/** A host firewall in the kernel, and real packets for it. The test must be in a network namespace of its own. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { afterEach, before, beforeEach } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { readChains } from '../../base/kernel/index.ts';
import { entriesOf } from '../../features/block/host.test-support.ts';
import { ruleOf } from '../../features/firewall/firewall.test-support.ts';
import { HostFirewall } from '../../features/firewall/index.ts';
import * as model from '../../features/trace/firewall/model.test-support.ts';
import { Packet } from '../support/packet.ts';
import { addDevice, indexOf, ip, sendFrom, startProbe } from './probe.ts';

export const [STRANGER, HOST2, HOST2_V6] = ['203.0.113.5', '198.51.100.130', '2001:db8:100::1'];
export const SETS = new Map(Object.entries(model.SETS).map(([name, texts]) => [name, entriesOf(...texts)]));

export function packetOf(source: string, { protocol, port }: model.ModelPort, sourcePort = 40_000): Packet {
  const packet = new Packet().ip({ source, destination: source.includes(':') ? '2001:db8::7' : '192.0.2.7' });
  if (protocol === 'TCP') return packet.tcp({ sourcePort, destinationPort: port, flags: 'S' });
  return protocol === 'UDP' ? packet.udp({ sourcePort, destinationPort: port }) : packet.icmp({ type: port });
}

export const tcp = (source: string, port: number, sourcePort?: number): Packet =>
  packetOf(source, { protocol: 'TCP', port }, sourcePort);

export const udp = (source: string, port: number, sourcePort: number): Packet =>
  packetOf(source, { protocol: 'UDP', port }, sourcePort);
export const nft = (script: string): string =>
  execFileSync('nft', ['-s', '-f', '-'], { input: script, encoding: 'utf8' });

/** Returns the names of weir's tables, without the process of a guard. */
export function tables(): string[] {
  const names = readChains().flatMap(({ table }) => (table.startsWith('weir') ? table : []));
  return [...new Set(names)].map((name) => name.replace(/-\d+ $/, '-guard')).toSorted();
}

export let stateDir: string;
/** The firewall that `open` has created last. */
export let firewall: HostFirewall;
/** The index of the device from which packets reach the host. */
export let far: number;
export const cluster = { hosts: [] as string[] };

/** Starts a firewall on the stored state, as a new agent does. */
export const open = (): HostFirewall =>
  (firewall = new HostFirewall({
    ...{
      stateDir,
      supervisor: new Supervisor(silentLog),
      log: silentLog,
      applyMode: () => {},
      exits: () => [],
    },
    host: { name: 'one', labels: [model.NODE_LABEL] },
    masqueradePorts: { first: 61_000, last: 61_999 },
    clusterHosts: () => cluster.hosts,
    ownPorts: () => ({ cluster: [], world: [] }),
    sets: (name) => SETS.get(name),
    listeningPorts: () => [80],
  }));
export const setList = (list: string): void => firewall.apply([ruleOf(list)], () => {});
export const withGuard = (): string[] => [
  'weir-firewall',
  ...(firewall.guard.isSupported ? ['weir-firewall-guard'] : []),
];

/** Resolves to the packets that pass, when all others are counted as dropped. */
export function passing(packets: Packet[]): Promise<boolean[]> {
  const dropped = (): number => firewall.counters()?.dropped.packets ?? 0;
  const [earlier, arrived] = [dropped(), sendFrom(far, packets)];
  return eventually(() => {
    const result = arrived();
    assert.equal(result.filter((each) => !each).length, dropped() - earlier);
    return result;
  });
}

/** Gives each test of the suite a firewall without rules. */
export function useFirewall(): void {
  before(() => {
    stateDir = temporaryFolder();
    startProbe();
    addDevice('eth0');
    ip('address add 192.0.2.7/24 dev eth0', 'address add 2001:db8::7/64 dev eth0 nodad');
    far = indexOf('eth0-far');
  });
  beforeEach(async () => {
    cluster.hosts = [];
    await open().commit();
  });
  afterEach(async () => {
    firewall.apply([], () => {});
    await firewall.setMode('enforce');
    await firewall.close();
  });
}
