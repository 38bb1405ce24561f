/**
 * Applies changes of the host firewall to connections in a flowtable of the host. Their packets skip all chains, so a
 * client of a container would keep a connection that the rules no longer allow.
 *
 * The agent therefore decides on these connections itself. It replaces the conntrack entry of a denied one, which takes
 * it out of the flowtable. The new entry has the label `CUT`, for which the firewall also drops the server's packets:
 * they would add the connection to the flowtable again. The entry is deleted once the rules allow its connection.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Comparison, cidrContains, parseCidr, TCP, UDP } from '../../base/core/index.ts';
import {
  type nft,
  type TrackedConnection,
  TrackedConnections,
  trackedConnectionsOf,
} from '../../base/kernel/index.ts';
import { CUT, type Datapath, masqueradeRanges } from '../../network/datapath/index.ts';
import { decideHost } from '../../policy/index.ts';
import { isDockerBridge } from './docker-bridges.ts';
import type { HostFirewall } from './host-firewall.ts';

/** The lifetime of the new entry without a packet. It is Linux's default for each protocol. */
const SECONDS = { tcp: 432_000, udp: 120 };
/** The number of connections after which other tasks may run. */
const BATCH = 1_000;

interface Sources {
  config: { masqueradePorts: nft.PortRange };
  hostFirewall: Pick<HostFirewall, 'mode' | 'policy' | 'isClusterHost'>;
  datapath: Pick<Datapath, 'netlink' | 'endpoints' | 'uplinks'>;
}

/** Returns a test for whether the firewall's table would now drop the client's packets of a forwarded connection. */
function denialTest({ config, hostFirewall, datapath }: Sources): (connection: TrackedConnection) => boolean {
  const { policy, mode } = hostFirewall;
  if (mode !== 'enforce' || !policy.isEnforced) return () => false;
  const own = datapath.netlink.addresses();
  const bridges = datapath.netlink
    .links('bridge')
    .filter(({ name }) => isDockerBridge(name) && !datapath.uplinks.exits.some((exit) => exit.name === name));
  const subnets = datapath.netlink
    .routes()
    .filter(({ ifindex }) => bridges.some(({ index }) => index === ifindex))
    .map(({ destination }) => parseCidr(destination));
  const isBridged = (address: string): boolean => subnets.some((subnet) => cidrContains(subnet, address));
  const containers = new Set(
    datapath.endpoints.list().flatMap((each) => (each.isBridged ? [] : each.addresses)),
  );
  const ranges = masqueradeRanges(config.masqueradePorts);
  return ({ protocol, source, destination, newDestination }) => {
    if (containers.has(source.address) || source.address.startsWith('127.')) return false;
    const isFiltered = newDestination
      ? containers.has(newDestination.address) || own.some(({ address }) => address === destination.address)
      : isBridged(destination.address) && !isBridged(source.address);
    const client = {
      source: source.address,
      isClusterHost: hostFirewall.isClusterHost(source.address),
      isMasqueraded: ranges.some(({ first, last }) => source.port >= first && source.port <= last),
    };
    return isFiltered && !decideHost(policy, { ...client, protocol, port: destination.port }).allowed;
  };
}

export class OffloadedConnections implements Comparison {
  readonly name = 'the host firewall with the connections in flowtables';
  readonly isVital = true;
  /** Whether the host has had a rule `flow add`. Until then, no connections are listed. */
  hasFlowtable = false;
  readonly #parts: Sources;
  readonly #list: typeof trackedConnectionsOf;

  constructor(parts: Sources, list = trackedConnectionsOf) {
    this.#parts = parts;
    this.#list = list;
  }

  async differences(): Promise<string[]> {
    if (!this.#parts.hostFirewall.policy.isEnforced) return [];
    const outdated = await this.#outdated();
    const passing = outdated.length === 0 ? [] : outdated.filter(denialTest(this.#parts));
    return [...new Set(passing.map(({ destination }) => destination.port))].map(
      (port) =>
        `a flowtable keeps denied connections to port ${port} open: delete the nftables table that has it, and load it again when their clients have given up`,
    );
  }

  /** Cuts the denied connections, and releases the others. Rejects with KernelError; older kernels refuse with EBUSY. */
  async repair(): Promise<void> {
    const outdated = await this.#outdated();
    if (outdated.length === 0) return;
    const [tracked, isDenied] = [new TrackedConnections(CUT), denialTest(this.#parts)];
    try {
      tracked.delete('all', (each) => each.hasLabel && !isDenied(each));
      for (const each of outdated.filter(isDenied))
        tracked.replace({ ...each, hasLabel: true }, each.protocol === TCP ? SECONDS.tcp : SECONDS.udp);
    } finally {
      tracked.close();
    }
  }

  /** Returns the connections that are denied but offloaded, and those that are cut but allowed. */
  async #outdated(): Promise<TrackedConnection[]> {
    if (!this.hasFlowtable) return [];
    const isDenied = denialTest(this.#parts);
    const found: TrackedConnection[] = [];
    let count = 0;
    for (const protocol of [TCP, UDP])
      for (const each of this.#list(protocol, CUT)) {
        // A cut connection is offloaded again if a packet passes between the change of the rules and this check.
        if ((each.isOffloaded || each.hasLabel) && (isDenied(each) ? each.isOffloaded : each.hasLabel))
          found.push(each);
        if (++count % BATCH === 0) await nextTurn();
      }
    return found;
  }
}
