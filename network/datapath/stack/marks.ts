/** The names and numbers by which weir's firewall rules recognize its devices, packets and connections. */

/** The name of weir's tables in nf_tables. */
export const TABLE = 'weir';
/** The table of the host firewall, which features/firewall/ writes. */
export const HOST_FIREWALL_TABLE = 'weir-firewall';
/** The tables in which features/firewall/ notes the host's clients. They drop nothing. */
export const HOST_CLIENTS_TABLE = 'weir-clients';

/** Whether a table is one of these, or the guard of the host firewall. */
export function isOwnTable(name: string): boolean {
  return (
    [TABLE, HOST_FIREWALL_TABLE, HOST_CLIENTS_TABLE].includes(name) ||
    name.startsWith(`${HOST_FIREWALL_TABLE}-`)
  );
}

export const OWN_DEVICES = 'weir+';
/**
 * The bit of the mark for packets to containers that the host forwards only because of weir's rules. The datapath drops
 * them unless they are for a published port or belong to a connection. Same as STACK_UNWANTED in handover.h. On
 * packets to other machines, it asks weir's accept rule to forward them to a backend.
 */
export const RESTRICTED = 0x4000_0000;
/** The bit of the mark with which a new connection passes weir's accept rule, so that the host's later rules decide. */
export const LEFT_TO_HOST = 0x2000_0000;
/** The label of connections that netfilter has led to a published port. Unlike a mark, no rule overwrites it by accident. */
export const PUBLISHED = 119;
/** A further label of those to ports with Kubernetes' rules, whose backend may be another machine. */
export const EXPOSED = 118;
/** The label of a first packet on its way through the host's rules for input. netfilter never stores its connection. */
export const UNASKED = 117;
/** The UDP ports of VXLAN and WireGuard. */
export const TUNNEL_PORTS = { first: 8472, last: 8475 };
export const [TCP, UDP, SCTP] = [6, 17, 132];
