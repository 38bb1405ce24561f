/**
 * The options with which the agent creates the `Datapath`, its handle on the BPF programs that forward and filter the
 * packets of containers. ../subsystems/datapath.ts fills them from the agent's settings. Those that change while the
 * agent runs, such as the subnets of networks, are functions.
 *
 * A cluster is a group of hosts that share weir networks, and a mesh is several connected clusters.
 */
import type { Log, Supervisor } from '../../base/core/index.ts';
import type { EarlyLoad } from '../../bpf/index.ts';
import type { PolicyContext, Rule } from '../../policy/index.ts';
import type { MeshRanges } from './network/mesh-ranges.ts';
import type { Tunnel } from './overlay/subnet-routes.ts';
import type { TunnelMode } from './overlay/tunnel-use.ts';
import type { Routing } from './overlay/host-path.ts';
import type { PortRange } from './service/reserved-ports.ts';
import type { SubnetWithOptions } from './network/subnet-options.ts';
import type { HostRoutingMode, NetworkOwners } from './stack/host-routing.ts';
import type { Subnet } from './uplink/host-device.ts';

export interface DatapathOptions {
  /** The mount point of the BPF file system, below which maps and links are pinned. */
  bpffs: string;
  log: Log;
  supervisor: Supervisor;
  /** Names of the uplinks. If empty, they are detected. */
  uplinks: string[];
  /** The source ports that masqueraded connections of containers get. */
  masqueradePorts: PortRange;
  /** The number of entries by map name, for maps that do not have their default size. */
  mapSizes?: Record<string, number>;
  /**
   * CIDRs of the cluster and its networks. Addresses in them are only reachable if an endpoint has them. Called again
   * when endpoints are added.
   */
  clusterCidrs: () => string[];
  /** The ranges of this cluster's mesh networks, and of other clusters. Call `updateNetworks` after a change. */
  mesh?: MeshRanges;
  /** Destinations outside the cluster that containers reach without masquerading. */
  nativeCidrs: string[];
  /** weir's addresses on this host, at most one per family. */
  nodeAddresses: string[];
  /** Subnets of the networks, with the gateway addresses that the host gets. Default: none. */
  subnets?: () => (Subnet & SubnetWithOptions)[];
  /**
   * Returns the source addresses of this host's packets to containers on other hosts. Default: none, so that it cannot
   * send any.
   */
  tunnelSources?: () => Pick<Tunnel, 'ipv4' | 'ipv6'>;
  /** Returns the address at which other hosts reach this one. Default: that of the first uplink. */
  hostAddress?: () => string | undefined;
  /** What the policy's computation needs to know about networks and the cluster. */
  context: PolicyContext;
  /** Returns the rules that containers with these labels, and their networks, declare. Default: none. */
  declaredRules?: (labels: readonly string[]) => Rule[];
  /** Returns the name of a service for messages, from the key of its port. Default: the key. */
  serviceOf?: (key: string) => string;
  /** Log policy denials without enforcing them, for all endpoints. Default: false. */
  audit?: boolean;
  /** Whether containers get an ICMP error for packets that policy denies. */
  denyIcmp?: boolean;
  /**
   * Whether containers of this host use larger TCP segments with each other, if the kernel supports them. Default:
   * false.
   */
  localSegments?: boolean;
  /** How this host exchanges packets of containers with other hosts. Default: vxlan. */
  routing?: Routing;
  /** Whether BPF programs or the kernel's VXLAN device add and remove the headers of the tunnel. Default: auto. */
  tunnel?: TunnelMode;
  /** Unless it is `direct`, traffic to and from the world passes the host's network stack. */
  hostRouting?: HostRoutingMode;
  /** Returns which runtimes have networks on this host. Default: Docker. */
  owners?: () => NetworkOwners;
  /**
   * Whether to attach programs with tcx links. Default: if the kernel supports them. Otherwise they are tc filters.
   */
  tcx?: boolean;
  /** The programs, if they are loaded already. */
  early?: EarlyLoad | undefined;
}
