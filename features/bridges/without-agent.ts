/** Reads and lifts the gate while no agent runs. It needs root. Commands load this file only then. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { BpfMap, type Link, Netlink } from '../../base/kernel/index.ts';
import { MAPS, openMaps } from '../../bpf/index.ts';
import { type BridgeRecords, DockerFiles, dockerFolder } from '../../driver/index.ts';
import { ADMITTED } from '../../network/datapath/index.ts';
import { DockerState } from './docker-state.ts';
import { Gate } from './gate.ts';
import { HostPorts } from './ports.ts';

function withPorts<T>(read: (ports: HostPorts) => T): T {
  const netlink = Netlink.open();
  try {
    return read(new HostPorts(netlink));
  } finally {
    netlink.close();
  }
}

/** Returns the ports of bridges that have Docker's names. */
export function listPorts(): Link[] {
  return withPorts((ports) => [...ports.list().values()].map(({ link }) => link));
}

/** Names the containers that the gate holds back, or their devices if Docker's files do not tell. Undefined without a gate. */
export function listWaiting(): string[] | undefined {
  if (!Gate.exists) return undefined;
  const files = new DockerFiles({ folder: dockerFolder, labels: { of: async ({ labels }) => ({ labels }) } });
  const running = new Map(files.running().map((each) => [each.id, each]));
  const admitted = new Set(listPorts().flatMap(({ name, group }) => (group === ADMITTED ? name : [])));
  const found = withPorts((ports) =>
    ports.find(
      admitted,
      readRecords(),
      ({ containerId = '' }) => `/proc/${running.get(containerId)?.pid ?? 0}/ns/net`,
    ),
  );
  const names = found.flatMap(({ port, endpoint, isForeign }) =>
    isForeign ? [] : (endpoint?.name ?? port.name),
  );
  return [...new Set(names)].toSorted();
}

/** Lets all ports pass. Admitted ones keep their programs, and so their rules. */
export function liftGate(bpffs: string): void {
  new Gate(bpffs).remove();
  forgetEnded(join(bpffs, 'weir/maps'));
}

/** Docker reuses the addresses of ended containers. The programs would take their next owner for a thief, and drop its ARP. */
function forgetEnded(pins: string): void {
  if (!MAPS.every((name) => existsSync(join(pins, name)))) return;
  const { bridged, port } = openMaps({ map: (name) => BpfMap.openPinned(join(pins, name))! });
  const [addresses, macs] = [[...bridged.entries()], [...port.entries()]];
  const present = new Set(listPorts().map(({ index }) => index));
  for (const [address, { ifindex }] of addresses) if (!present.has(ifindex)) bridged.delete(address);
  for (const [mac, ifindex] of macs) if (!present.has(ifindex)) port.delete(mac);
}

/** Detaches the programs of the ports that have tcx links in place of filters. Only their pins keep these. */
export function unpinPorts(bpffs: string): void {
  const [folder, ports] = [join(bpffs, 'weir/links'), listPorts()];
  for (const pin of existsSync(folder) ? readdirSync(folder) : [])
    if (ports.some(({ name }) => pin.startsWith(`${name}-`))) rmSync(join(folder, pin));
}

function readRecords(): BridgeRecords | undefined {
  try {
    return new DockerState().read();
  } catch {
    return undefined;
  }
}
