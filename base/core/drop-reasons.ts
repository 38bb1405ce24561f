/**
 * The names and texts of all drop reasons. Tests compare the numbers with bpf/lib/drop.h, and scripts/check-docs compares
 * all three with docs/reference/drop-reasons.md.
 */

/** Reasons with lower numbers are Cilium's, and have Hubble's names. */
export const FIRST_OWN_DROP_REASON = 210;

/** Filters and metrics use the name. */
export const DROP_REASONS: Readonly<Record<number, readonly [name: string, text: string]>> = {
  130: ['INVALID_SOURCE_MAC', 'Invalid source mac'],
  131: ['INVALID_DESTINATION_MAC', 'Invalid destination mac'],
  132: ['INVALID_SOURCE_IP', 'Invalid source ip'],
  133: ['POLICY_DENIED', 'Policy denied'],
  134: ['INVALID_PACKET_DROPPED', 'Invalid packet'],
  135: ['CT_TRUNCATED_OR_INVALID_HEADER', 'CT: Truncated or invalid header'],
  136: ['CT_MISSING_TCP_ACK_FLAG', 'Fragmentation needed'],
  139: ['UNSUPPORTED_L3_PROTOCOL', 'Unsupported L3 protocol'],
  141: ['ERROR_WRITING_TO_PACKET', 'Error writing to packet'],
  142: ['UNKNOWN_L4_PROTOCOL', 'Unknown L4 protocol'],
  144: ['UNKNOWN_ICMPV4_TYPE', 'Unknown ICMPv4 type'],
  146: ['UNKNOWN_ICMPV6_TYPE', 'Unknown ICMPv6 type'],
  150: ['UNKNOWN_L3_TARGET_ADDRESS', 'Unknown L3 target address'],
  151: ['STALE_OR_UNROUTABLE_IP', 'no container has this address'],
  155: ['CT_MAP_INSERTION_FAILED', 'CT: Map insertion failed'],
  156: ['INVALID_IPV6_EXTENSION_HEADER', 'Invalid IPv6 extension header'],
  158: ['SERVICE_BACKEND_NOT_FOUND', 'Service backend not found'],
  163: ['UNKNOWN_CONNECTION_TRACKING_STATE', 'Unknown connection tracking state'],
  165: [
    'NO_CONFIGURATION_AVAILABLE_TO_PERFORM_POLICY_DECISION',
    'No configuration available to perform policy decision',
  ],
  167: ['NO_MAPPING_FOR_NAT_MASQUERADE', 'No mapping for NAT masquerade'],
  168: ['UNSUPPORTED_PROTOCOL_FOR_NAT_MASQUERADE', 'Unsupported protocol for NAT masquerade'],
  169: ['FIB_LOOKUP_FAILED', 'FIB lookup failed'],
  171: ['INVALID_IDENTITY', 'Invalid identity'],
  175: ['FIRST_LOGICAL_DATAGRAM_FRAGMENT_NOT_FOUND', 'First logical datagram fragment not found'],
  176: ['FORBIDDEN_ICMPV6_MESSAGE', 'Forbidden ICMPv6 message'],
  181: ['POLICY_DENY', 'Policy denied by denylist'],
  182: ['VLAN_FILTERED', 'VLAN traffic disallowed by VLAN filter'],
  189: ['AUTH_REQUIRED', 'Authentication required: needs cluster encryption'],
  196: ['TTL_EXCEEDED', 'TTL exceeded'],
  201: ['MULTICAST_HANDLED', 'Multicast handled'],
  210: ['NO_UPLINK', 'No uplink towards destination'],
  211: ['INTERNAL_NETWORK', 'World denied on internal network'],
  212: ['NO_MASQUERADE_PORT', 'No free masquerade port'],
  213: ['IP_OPTIONS', 'IP options not supported'],
  214: ['HOST_MASQUERADED', 'Masqueraded as the host'],
  215: ['PORT_CLASH', 'Source port in use by a connection through another address'],
  216: ['NOT_TRANSLATED', 'No translation between IPv6 and IPv4 for this packet'],
  217: ['MAPPING_LOST', 'Masquerade mapping of an established connection lost'],
  218: ['FOREIGN_SENDER', 'Source address does not belong to the sending host'],
  221: ['NO_DNS_PROXY', 'DNS rules need the agent'],
  222: ['DNS_NAME', 'DNS query denied'],
  223: ['NAME_LIMIT', 'Too many addresses of DNS names'],
  224: ['NO_REQUEST_PROXY', 'Rules on requests need the proxy'],
  225: ['FOREIGN_PROBE', 'Probe of an unknown host'],
  227: ['NOT_PUBLISHED', 'Relayed to a port that is not published'],
  228: ['UNENCRYPTED', 'Packet of another host is not encrypted'],
  229: ['NO_KEY', 'No WireGuard device or key for the other host'],
  230: ['SHARE_FULL', 'Too many open connections'],
  233: ['REDIRECTED', 'Redirected to a container by the host'],
  234: ['NOT_FORWARDED', 'The host does not forward to this container'],
  236: ['TUNNEL_IN_USE', 'Tunnel protocol is in use'],
  237: ['SOURCE_NOT_NAMED', 'Source address is not in the label weir.sources'],
  238: ['NO_NEIGHBOUR', 'Next hop is no container of this network and host'],
  239: ['NOT_ROUTABLE', 'Cannot be routed through a container'],
  240: ['STRAY_RESET', 'The host would reset a connection of a container'],
  241: ['LEFT_PROXY', 'Connection no longer passes the proxy'],
  242: ['HOST_POLICY_DENIED', 'Denied by the host firewall'],
  243: ['HOST_POLICY_DENY', 'Denied by a deny rule of the host firewall'],
  244: ['BLOCKED', 'Source is on a block list'],
  245: ['MOVED', 'Connection has moved to another host'],
  246: ['NOT_IN_MESH', 'Other clusters reach only mesh networks'],
};

/** No rule allows it. */
export const DROP_POLICY_DENIED = 133;
/** A deny rule matches. */
export const DROP_POLICY_DENY = 181;
export const DROP_AUTH_REQUIRED = 189;
export const DROP_INTERNAL_NETWORK = 211;
export const DROP_DNS_NAME = 222;
/** Only the agent reports it: a limit keeps an address of a DNS name from being allowed. */
export const DROP_NAME_LIMIT = 223;
/** The host firewall: no rule allows it, or a deny rule matches. */
export const DROP_HOST_POLICY_DENIED = 242;
export const DROP_HOST_POLICY_DENY = 243;

/** The reasons for which a server is not there or not ready, as while a stack starts. No rule has denied the packet. */
export const ABSENCE_DROP_REASONS: ReadonlySet<number> = new Set([151, 158, 169, 210, 221, 224, 241, 245]);

/** The reasons that are verdicts of the host firewall. */
export const HOST_DROP_REASONS: ReadonlySet<number> = new Set([
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
]);

/** The reasons that are verdicts of the policy. */
export const POLICY_DROP_REASONS: ReadonlySet<number> = new Set([
  DROP_POLICY_DENIED,
  DROP_POLICY_DENY,
  DROP_AUTH_REQUIRED,
  DROP_DNS_NAME,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
]);
