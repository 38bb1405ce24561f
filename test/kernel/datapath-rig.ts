/** Creates datapaths for tests, with their own bpffs, in the network namespace of the process. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import { Datapath } from '../../network/datapath/index.ts';
import type { DatapathOptions, EndpointSpec, Owner } from '../../network/datapath/index.ts';
import { closeFd, hasFeature, linkTarget, Netlink, openPinnedLink } from '../../base/kernel/index.ts';
import type { Direction, LinkTarget } from '../../base/kernel/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import type { Rule } from '../../policy/index.ts';

export const NODE = '10.210.0.1';
export const NODE6 = 'fd00:210::1';
export const CLUSTER = '10.210.0.0/16';
export const CLUSTER6 = 'fd00:210::/48';
const NETWORK = 'app';
const SPACE = 2;
const SIDES = ['ingress', 'egress'] as const;
const MASQUERADE = { first: 1024, last: 32767 };

/** A policy that denies endpoint 1 some addresses in the world. */
export const RULES = parsePolicy(
  JSON.stringify([
    { endpointSelector: { matchLabels: { id: '256' } }, ingressDeny: [{ fromCIDR: ['192.0.2.0/24'] }] },
  ]),
  'policy.json',
);

export function openDatapath(bpffs: string, options: Partial<DatapathOptions> = {}): Datapath {
  return new Datapath({
    bpffs,
    log: silentLog,
    supervisor: new Supervisor(silentLog),
    uplinks: [],
    hostRouting: 'auto',
    masqueradePorts: MASQUERADE,
    clusterCidrs: () => [CLUSTER, CLUSTER6],
    nativeCidrs: [],
    nodeAddresses: [NODE, NODE6],
    context: { mode: 'default', groupOf: (network) => (network === NETWORK ? SPACE : 0) },
    ...options,
  });
}

/** Returns the specification of endpoint `index`, from 1 on. */
export function specOf(index: number, endpointId?: number): EndpointSpec {
  return {
    key: `endpoint-${index}`,
    network: { gateway4: '169.254.1.1', gateway6: 'fe80::1' },
    ipv4: `10.210.0.${index + 9}`,
    ipv6: `fd00:210::${index + 9}`,
    mac: `02:42:0a:d2:00:${(index + 9).toString(16).padStart(2, '0')}`,
    ...(endpointId === undefined ? {} : { endpointId }),
  };
}

export function ownerOf(index: number): Owner {
  return {
    containerId: `container-${index}`,
    containerName: `name-${index}`,
    identity: 255 + index,
    labels: [`container:id=${255 + index}`, `weir:network=${NETWORK}`],
    network: SPACE,
    groups: [SPACE],
    noWorld: false,
  };
}

/** Creates and activates endpoints 1 to `count`. */
export async function populate(datapath: Datapath, count: number): Promise<void> {
  for (let index = 1; index <= count; index++) {
    await datapath.createEndpoint(specOf(index));
    await datapath.activateEndpoint(`endpoint-${index}`, ownerOf(index));
  }
}

/** Returns a datapath after `start` and `commit`. */
export async function startDatapath(
  bpffs: string,
  options?: Parameters<typeof openDatapath>[1],
): Promise<Datapath> {
  const datapath = openDatapath(bpffs, options);
  await datapath.start();
  await datapath.commit();
  return datapath;
}

export async function until(what: string, isSo: () => boolean, ms = 60_000): Promise<void> {
  for (const end = Date.now() + ms; !isSo(); await sleep(10))
    if (Date.now() > end) throw new Error(`not within ${ms} ms: ${what}`);
}

/**
 * Returns all network state that a datapath may have changed, without addresses and routes that the kernel manages
 * itself.
 */
export function network(netlink: Netlink): object {
  const isOfLink = (text: string): boolean => /^(fe80|ff)/.test(text);
  const own = netlink.routes().filter(({ destination }) => !isOfLink(destination));
  const rules = [...netlink.rules(4), ...netlink.rules(6)];
  return {
    links: netlink.links().map(({ name, up }) => `${name} ${up}`),
    addresses: netlink.addresses().flatMap(({ address }) => (isOfLink(address) ? [] : [address])),
    routes: own.map(({ destination, table }) => `${destination} ${table}`),
    rules: rules.map(({ family, priority, table }) => `${family} ${priority} ${table}`),
    // the kernel returns them in the order of a hash table, which differs after each start
    neighbours: netlink
      .neighbours()
      .flatMap(({ address }) => (/^(10|fd00)/.test(address) ? [address] : []))
      .toSorted(),
  };
}

/** Returns the interface and program of a pinned link, or undefined. */
export function pinnedLink(bpffs: string, name: string): LinkTarget | undefined {
  const fd = openPinnedLink(join(bpffs, 'weir', 'links', name));
  if (fd === undefined) return undefined;
  try {
    return linkTarget(fd);
  } finally {
    closeFd(fd);
  }
}

interface Filter {
  program: string;
  id: number;
}

function filters(device: string, side: Direction): Filter[] {
  const { stdout } = spawnSync('tc', ['filter', 'show', 'dev', device, side], { encoding: 'utf8' });
  const found = stdout.matchAll(/(\w+_(?:container|uplink)):\[(\d+)\]/g);
  return Array.from(found, ([, program = '', id]) => ({ program, id: Number(id) }));
}

/** Returns the names of the filter programs of a device, ingress first. */
export function filtersOf(device: string): string[] {
  return SIDES.flatMap((side) => filters(device, side).map(({ program }) => program));
}

/** Returns the program of a device: its pinned link, or its filter on a kernel without tcx. */
export function inForce(bpffs: string, device: string, side: Direction): LinkTarget | undefined {
  if (hasFeature('tcx')) return pinnedLink(bpffs, `${device}-${side}`);
  const [filter] = filters(device, side);
  const netlink = Netlink.open();
  const ifindex = netlink.link(device)?.index;
  netlink.close();
  return filter && ifindex !== undefined ? { ifindex, programId: filter.id } : undefined;
}

/**
 * Starts a datapath as after a restart: restores endpoints, applies the policy and commits. Calls `soon` before the
 * commit.
 */
export async function adopt(
  datapath: Datapath,
  indexes: number[],
  rules: Rule[],
  soon: () => void = () => {},
): Promise<void> {
  await datapath.start();
  datapath.enforcement.apply(rules);
  for (const index of indexes) {
    await datapath.createEndpoint(specOf(index, index));
    await datapath.activateEndpoint(`endpoint-${index}`, ownerOf(index));
  }
  soon();
  await datapath.commit();
}
