/**
 * The names and numbers by which weir's firewall rules recognize its tables, devices, packets and connections. They are
 * in one place because weir's nftables tables, its rule in iptables and its host firewall pass facts to each other with
 * them, and no two may use the same bit.
 *
 * A mark belongs to one packet. A label is a conntrack label, and stays with a connection; the constants for labels are
 * bit numbers. The "accept rule" is weir's rule in the FORWARD chain of iptables, which lets the traffic of containers
 * pass (accept-rule.ts). The "host firewall" is weir's optional policy for the host's own ports.
 */
import { parseCidr } from '../../../base/core/index.ts';
import { nft } from '../../../base/kernel/index.ts';

/** The name of weir's tables in nf_tables. */
export const TABLE = 'weir';
/** The table of the host firewall, which features/firewall/ writes. */
export const HOST_FIREWALL_TABLE = 'weir-firewall';
/** The tables in which features/firewall/ notes the host's clients. They drop nothing. */
export const HOST_CLIENTS_TABLE = 'weir-clients';

/** Whether weir has written a table: one of the three above, or a further one of the host firewall. */
export function isOwnTable(name: string): boolean {
  return (
    [TABLE, HOST_FIREWALL_TABLE, HOST_CLIENTS_TABLE].includes(name) ||
    name.startsWith(`${HOST_FIREWALL_TABLE}-`)
  );
}

/** Matches all devices whose names start with "weir", in the notation of iptables. */
export const OWN_DEVICES = 'weir+';
/** The device on which WSL's mirrored mode delivers what Windows sends to its own 127.0.0.1 (desktop-rules.ts). */
export const DESKTOP_DEVICE = 'loopback0';
/** Matches such IPv4 packets. The name alone opens nothing: Linux drops them unless the device has `route_localnet`. */
export const FROM_DESKTOP: nft.Rule = [
  nft.input(DESKTOP_DEVICE),
  nft.within(nft.SOURCE, parseCidr('127.0.0.0/8')),
];
/**
 * The bit of the mark that says that a packet was accepted only by a rule for all of weir's devices, not by one of the
 * host's own. Usually the packet's priority says that (STACK_UNWANTED in tags.ts). Users' own rules of nftables may set
 * this bit instead, and weir's accept rule does on a kernel without the target CLASSIFY. Same as STACK_UNWANTED_MARK in
 * handover.h.
 */
export const RESTRICTED = 0x4000_0000;
/** The bit of the mark with which weir's tables pass a decision on a first packet to its accept rule; see host-consent.ts. */
export const FORWARD_FLAG = 0x2000_0000;
/**
 * The conntrack label of connections that netfilter has translated to a published port. Unlike a mark, no rule
 * overwrites it by accident.
 */
export const PUBLISHED = 119;
/** An additional label for connections to ports with Kubernetes' rules, whose backend may be another machine. */
export const EXPOSED = 118;
/**
 * The label of a connection's first packet while it is sent through the host's input rules to see whether they accept
 * it (host-consent.ts). netfilter never stores the connection with this label.
 */
export const AWAITS_CONSENT = 117;
/** The label of connections to containers that the host's own rules have accepted. */
export const WANTED = 116;
/**
 * The label of connections whose first packet already had the mark bit `FORWARD_FLAG`, because the host's own rules use
 * that bit too. weir sets the bit again after it has used it.
 */
export const HAD_BIT = 115;
/** The label of connections that conntrack has found in mid-stream; see resumed-connections.ts. */
export const RESUMED = 114;
/** The label of connections that the host firewall has taken out of a flowtable; see offloaded-connections.ts. */
export const CUT = 113;
/** The labels in which the host firewall notes that its rules have allowed a connection; see decided-connections.ts. */
export const STAMP_LABELS = { first: 64, count: 32 } as const;
/** The UDP ports of VXLAN and WireGuard. */
export const TUNNEL_PORTS = { first: 8472, last: 8475 };
