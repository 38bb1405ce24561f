/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Drop reasons. Numbers up to 205 are from Cilium's monitor API, numbers from 210 on are weir's own. Numbers are
 * never reused. Functions return 0 or one of these; only entry programs turn them into events and counters.
 *
 * The comment of a reason has its name for filters and metrics, its text for flows, and its explanation for users.
 * scripts/generate-layout and scripts/generate-reference read them. Links start in docs/reference.
 */
#pragma once

enum drop_reason {
	DROP_NONE = 0,

	/* ## Policy */

	/*
	 * POLICY_DENIED: Policy denied
	 *
	 * No rule allows the connection, or no rule selects the container and the [default isolation](isolation.md)
	 * denies it. Run `weir policy trace`, then [add a rule](../guides/rules.md) or put both containers on one
	 * network.
	 *
	 * Denied connections time out. With `policy-deny-response: icmp`, containers get an ICMP error for what their
	 * own host denies; with the label `weir.deny-response=icmp`, for their egress. Connections then fail at once,
	 * and TCP over IPv6 after a second. Clients outside never get one.
	 */
	DROP_POLICY = 133,
	/*
	 * POLICY_DENY: Policy denied by denylist
	 *
	 * A rule in `ingressDeny` or `egressDeny` matches, which takes precedence over all allows. `weir policy trace`
	 * names it.
	 */
	DROP_POLICY_DENY = 181,
	/*
	 * AUTH_REQUIRED: Authentication required: needs cluster encryption
	 *
	 * The rule [requires authentication](policy.md), and the peer is neither on this host nor on an encrypted path:
	 * run `weir cluster encryption on`. Peers outside the cluster are never authenticated: narrow the rule, or add
	 * an entry with the mode `disabled`.
	 */
	DROP_AUTHENTICATION_REQUIRED = 189,
	/*
	 * NO_DNS_PROXY: DNS rules need the agent
	 *
	 * The container has DNS rules, and the agent is not running, or the query is fragmented. Addresses that were
	 * resolved before stay reachable.
	 */
	DROP_NO_DNS_PROXY = 221,
	/*
	 * DNS_NAME: DNS query denied
	 *
	 * No [rule](../guides/egress.md) lets the container resolve the name, or the destination is not a DNS server
	 * that Docker has configured for it.
	 */
	DROP_DNS_NAME = 222,
	/*
	 * NAME_LIMIT: Too many addresses of DNS names
	 *
	 * An allowed name has resolved to a new address beyond a [limit](dns.md), which `weir status` names.
	 * Connections to that address are denied.
	 */
	DROP_NAME_LIMIT = 223,
	/*
	 * NO_REQUEST_PROXY: Rules on requests need the proxy
	 *
	 * The proxy for the connection's [L7 rules](l7.md) does not run, or does not have them yet. If this continues,
	 * `weir status` says why.
	 */
	DROP_NO_REQUEST_PROXY = 224,
	/*
	 * LEFT_PROXY: Connection no longer passes the proxy
	 *
	 * The connection was opened through the proxy, for an [L7 rule](l7.md) or a [secret](secrets.md) that no longer
	 * applies. The client gets a reset, and can connect again.
	 */
	DROP_LEFT_PROXY = 241,
	/*
	 * MOVED: Connection has moved to another host
	 *
	 * A client of a [floating address](floating.md) now arrives through another host. Its bare acknowledgements are
	 * dropped until the server has sent a segment that way, so that the new host keeps the connection. No data is
	 * lost.
	 */
	DROP_MOVED = 245,
	/*
	 * INTERNAL_NETWORK: World denied on internal network
	 *
	 * All networks of the container are `--internal`. With the gateway mode `isolated`, connections with the host
	 * get this reason too.
	 */
	DROP_INTERNAL_NETWORK = 211,
	/*
	 * HOST_MASQUERADED: Masqueraded as the host
	 *
	 * The host has masqueraded the packet, typically for a container on a Docker bridge. Its sender is unknown, so
	 * no rule can allow it. Use a published port, or connect the sender to a weir network.
	 */
	DROP_HOST_MASQUERADED = 214,
	/*
	 * INVALID_IDENTITY: Invalid identity
	 *
	 * One end has no identity yet, as for a moment while a container starts. If it continues, restart the
	 * container. Between clusters, a host may have an outdated record: check `weir mesh status` in both.
	 */
	DROP_INVALID_IDENTITY = 171,

	/* ## Addresses and routes */

	/*
	 * INVALID_SOURCE_MAC: Invalid source mac
	 *
	 * The source MAC address is not the container's own. A bridge, macvlan device or virtual machine inside the
	 * container needs NAT.
	 */
	DROP_INVALID_SOURCE_MAC = 130,
	/*
	 * INVALID_DESTINATION_MAC: Invalid destination mac
	 *
	 * The frame is not for a MAC address that weir has announced. Remove static neighbour entries in the container.
	 */
	DROP_INVALID_DESTINATION_MAC = 131,
	/*
	 * INVALID_SOURCE_IP: Invalid source ip
	 *
	 * The source address belongs to another container, a host, a gateway or a subnet of weir. A container that
	 * forwards packets of others must masquerade them: `iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE`.
	 */
	DROP_INVALID_SOURCE_IP = 132,
	/*
	 * SOURCE_NOT_NAMED: Source address is not in the label weir.sources
	 *
	 * A container has sent from an address that Docker did not give it. Name it in
	 * [`weir.sources`](../guides/routers.md), or masquerade inside the container.
	 */
	DROP_SOURCE_NOT_NAMED = 237,
	/*
	 * NO_NEIGHBOUR: Next hop is no container of this network and host
	 *
	 * A container has routed the packet via an address that no container of its network on this host has: the
	 * router has stopped, or runs on another host. Or the packet has a [secondary address](../guides/routers.md) as
	 * its source, and its destination is not such a container; masquerade it inside the sender.
	 */
	DROP_NO_NEIGHBOUR = 238,
	/*
	 * NOT_ROUTABLE: Cannot be routed through a container
	 *
	 * A container has routed a packet via a neighbour, but it is for another container, a service or a host, or
	 * replies to a client of a published port. Route these via the network's gateway. Or L7 rules or DNS rules
	 * apply to it, which weir cannot enforce on the way to a [router or a virtual address](../guides/routers.md).
	 */
	DROP_NOT_ROUTABLE = 239,
	/*
	 * UNKNOWN_L3_TARGET_ADDRESS: Unknown L3 target address
	 *
	 * The destination is not an address of another machine: for example a loopback or link-local address, or a
	 * gateway address that the host does not have.
	 */
	DROP_UNKNOWN_L3_TARGET = 150,
	/*
	 * STALE_OR_UNROUTABLE_IP: no container has this address
	 *
	 * The container is stopped, or has another address now. `weir monitor` names it. Resolve its name again, or
	 * give it a fixed `--ip`.
	 */
	DROP_STALE_OR_UNROUTABLE = 151,
	/*
	 * NO_UPLINK: No uplink towards destination
	 *
	 * The host has no route to the destination, or it leads through a device that is no uplink, such as a Docker
	 * bridge. Compare `ip route get ADDRESS` with `weir status`.
	 */
	DROP_NO_UPLINK = 210,
	/*
	 * FIB_LOOKUP_FAILED: FIB lookup failed
	 *
	 * A `blackhole` or `prohibit` route of the host forbids the destination.
	 */
	DROP_FIB_FAILED = 169,
	/*
	 * CT_MISSING_TCP_ACK_FLAG: Fragmentation needed
	 *
	 * The packet exceeds the MTU of its route. From Linux 5.12 on, the sender gets the right size in an ICMP error.
	 * If connections stall, create the network with a smaller `weir.mtu`. The name is Hubble's for this number.
	 */
	DROP_FRAGMENTATION_NEEDED = 136,
	/*
	 * TTL_EXCEEDED: TTL exceeded
	 *
	 * The cause is `traceroute`, a routing loop, or a program that sends with TTL 1 to another network. Within a
	 * network, packets keep their TTL.
	 */
	DROP_TTL_EXCEEDED = 196,
	/*
	 * MULTICAST_HANDLED: Multicast handled
	 *
	 * No container receives this broadcast or multicast: weir forwards only UDP and VRRP, within the network. Every
	 * new interface causes some. These drops are only counted.
	 */
	DROP_MULTICAST = 201,

	/*
	 * ## Masquerading and published ports
	 *
	 * Reasons 167, 168 and 212 are those of weir's own translation, as with [`host-routing:
	 * direct`](host.md#direct-host-routing). netfilter reports no drops to weir; `conntrack -S` counts them.
	 */

	/*
	 * NO_MAPPING_FOR_NAT_MASQUERADE: No mapping for NAT masquerade
	 *
	 * The uplink has no address of the packet's family, usually no global IPv6 address.
	 */
	DROP_NAT_NO_MAPPING = 167,
	/*
	 * UNSUPPORTED_PROTOCOL_FOR_NAT_MASQUERADE: Unsupported protocol for NAT masquerade
	 *
	 * SCTP, OSPF, VRRP and ICMP other than echo cannot be masqueraded. If the destination has a route back to the
	 * containers, name it in `native-cidr`, or create the network with `-o
	 * com.docker.network.bridge.enable_ip_masquerade=false`.
	 */
	DROP_NAT_UNSUPPORTED = 168,
	/*
	 * NO_MASQUERADE_PORT: No free masquerade port
	 *
	 * Too many connections to one remote address and port are open. Reuse connections, or enlarge
	 * `masquerade-ports`.
	 */
	DROP_NO_MASQUERADE_PORT = 212,
	/*
	 * MAPPING_LOST: Masquerade mapping of an established connection lost
	 *
	 * The number is reserved; the datapath does not report this reason.
	 */
	DROP_MAPPING_LOST = 217,
	/*
	 * NOT_PUBLISHED: Relayed to a port that is not published
	 *
	 * Another host has forwarded a client of its [published port](services.md) to a container that is no backend
	 * here, as for a moment after a change. If it continues, compare `weir service list` on both hosts.
	 */
	DROP_NOT_PUBLISHED = 227,
	/*
	 * FOREIGN_SENDER: Source address does not belong to the sending host
	 *
	 * The packet is forged, or its container has just started and is not known here yet. With `routing: native`,
	 * the sender's MAC address must not change on the way.
	 *
	 * Only hosts may send to the tunnel's port (UDP 8472). Containers of any driver and machines behind a host get
	 * this reason; processes of a host get EPERM. With [encryption](../guides/encryption.md), containers also get
	 * it for UDP 8473 and 8474 of other hosts.
	 */
	DROP_FOREIGN_SENDER = 218,
	/*
	 * UNENCRYPTED: Packet of another host is not encrypted
	 *
	 * [Encryption](../guides/encryption.md) is on, so the packet is forged, or its host's version of weir cannot
	 * encrypt. See `weir cluster encryption status`.
	 */
	DROP_UNENCRYPTED = 228,
	/*
	 * NO_KEY: No WireGuard device or key for the other host
	 *
	 * [Encryption](../guides/encryption.md) is on, but this host has no working device, or the other one has
	 * published no key. weir never sends in the clear then. See `weir cluster encryption status`.
	 */
	DROP_NO_KEY = 229,
	/*
	 * PORT_CLASH: Source port in use by a connection through another address
	 *
	 * The packet has the addresses and ports of a connection that uses another address of the container, such as
	 * another published port, and does not open a new one. A new connection gets [another source
	 * port](services.md#source-ports), and is only dropped if none is free, or with SCTP. A client that is a
	 * container gets a refusal after a second then.
	 */
	DROP_PORT_CLASH = 215,
	/*
	 * SERVICE_BACKEND_NOT_FOUND: Service backend not found
	 *
	 * The service does not have this port, or none of its backends is running and healthy. See `weir service list`.
	 */
	DROP_NO_BACKEND = 158,
	/*
	 * NOT_TRANSLATED: No translation between IPv6 and IPv4 for this packet
	 *
	 * An IPv6 client uses a published port of a container that has only IPv4. weir translates TCP and UDP, but no UDP
	 * without a checksum, no fragments of TCP, and no ICMP errors except "packet too big". Create the network with
	 * `--ipv6`.
	 */
	DROP_NOT_TRANSLATED = 216,

	/* ## Connections and fragments */

	/*
	 * UNKNOWN_CONNECTION_TRACKING_STATE: Unknown connection tracking state
	 *
	 * The connection of a reply or an ICMP error is unknown or has expired. Single packets are harmless. If idle
	 * connections break, enable TCP keep-alive.
	 */
	DROP_NO_CONNECTION = 163,
	/*
	 * SHARE_FULL: Too many open connections
	 *
	 * A container has used up its [connection quota](scale.md#connections-of-a-host). Its open connections
	 * continue. Check whether it closes its connections, or [enlarge the table](scale.md#change-the-size).
	 */
	DROP_SHARE_FULL = 230,
	/*
	 * CT_MAP_INSERTION_FAILED: CT: Map insertion failed
	 *
	 * The connection table is full, or the kernel has no memory for the entry. See `weir status`.
	 */
	DROP_CT_INSERT_FAILED = 155,
	/*
	 * FIRST_LOGICAL_DATAGRAM_FRAGMENT_NOT_FOUND: First logical datagram fragment not found
	 *
	 * The first fragment, which has the ports, was dropped or came later. Look for another drop of the same source,
	 * or send smaller datagrams.
	 */
	DROP_FRAGMENT_NOT_FOUND = 175,

	/* ## Packets that weir does not forward */

	/*
	 * INVALID_PACKET_DROPPED: Invalid packet
	 *
	 * Header fields contradict each other, as with a wrong length, SYN with FIN, or IPv4 addresses in an IPv6
	 * header. Port scanners send such packets.
	 */
	DROP_INVALID = 134,
	/*
	 * CT_TRUNCATED_OR_INVALID_HEADER: CT: Truncated or invalid header
	 *
	 * The TCP, UDP, SCTP or ICMP header is incomplete, or an ICMP error does not contain enough of the packet that
	 * caused it.
	 */
	DROP_CT_INVALID_HEADER = 135,
	/*
	 * UNSUPPORTED_L3_PROTOCOL: Unsupported L3 protocol
	 *
	 * The frame contains neither IPv4, IPv6 nor ARP, for example LLDP or spanning tree. Usually harmless.
	 */
	DROP_UNSUPPORTED_L3 = 139,
	/*
	 * UNKNOWN_L4_PROTOCOL: Unknown L4 protocol
	 *
	 * weir forwards only TCP, UDP, SCTP, ICMP, IP in IP, GRE, ESP (IPsec), L2TP, OSPF and VRRP. Use a tunnel over
	 * UDP.
	 */
	DROP_UNKNOWN_L4 = 142,
	/*
	 * TUNNEL_IN_USE: Tunnel protocol is in use
	 *
	 * GRE, ESP, IP in IP and L2TP have no ports, and another container has such a [tunnel](docker.md) to this
	 * address, or the host uses the protocol. Use a tunnel over UDP, or a network without masquerading.
	 */
	DROP_TUNNEL_IN_USE = 236,
	/*
	 * UNKNOWN_ICMPV4_TYPE: Unknown ICMPv4 type
	 *
	 * An ICMP redirect or router message, which could change the routes of other containers. No rule allows it.
	 */
	DROP_UNKNOWN_ICMP4_TYPE = 144,
	/*
	 * UNKNOWN_ICMPV6_TYPE: Unknown ICMPv6 type
	 *
	 * An ICMPv6 message of type 0, or an error about a message that is itself never forwarded.
	 */
	DROP_UNKNOWN_ICMP6_TYPE = 146,
	/*
	 * FORBIDDEN_ICMPV6_MESSAGE: Forbidden ICMPv6 message
	 *
	 * A router advertisement, a redirect or another message that only the gateway may send. No rule allows it.
	 */
	DROP_FORBIDDEN_ICMP6 = 176,
	/*
	 * FOREIGN_PROBE: Probe of an unknown host
	 *
	 * A machine outside the cluster has sent a [probe](cluster.md#health-probes), as while it joins or after its
	 * eviction. These drops are only counted.
	 */
	DROP_FOREIGN_PROBE = 225,
	/*
	 * INVALID_IPV6_EXTENSION_HEADER: Invalid IPv6 extension header
	 *
	 * Only a fragment header and a jumbo payload pass; routing headers, destination options and IPsec headers do
	 * not.
	 */
	DROP_INVALID_EXTENSION_HEADER = 156,
	/*
	 * IP_OPTIONS: IP options not supported
	 *
	 * The IPv4 header has options, such as a source route. Joining a multicast group (IGMP) causes harmless ones.
	 */
	DROP_IP_OPTIONS = 213,
	/*
	 * VLAN_FILTERED: VLAN traffic disallowed by VLAN filter
	 *
	 * The frame has a VLAN tag. Connect the container to several networks instead.
	 */
	DROP_VLAN = 182,

	/* ## The host's own rules */

	/*
	 * REDIRECTED: Redirected to a container by the host
	 *
	 * A `DNAT` rule of the host has led the packet to another container, which policy has not allowed. Use that
	 * container's address or a service.
	 */
	DROP_REDIRECTED = 233,
	/*
	 * NOT_FORWARDED: The host does not forward to this container
	 *
	 * Another machine has sent a packet to the container's own address, and the host's `FORWARD` chain does not
	 * accept it. Publish the port, or accept the packet in `DOCKER-USER` and allow it by policy.
	 */
	DROP_NOT_FORWARDED = 234,
	/*
	 * STRAY_RESET: The host would reset a connection of a container
	 *
	 * [weir's nftables tables](host.md) were missing. The connection continues when the agent has restored them.
	 * These drops are only counted.
	 */
	DROP_STRAY_RESET = 240,

	/* ## Host firewall */

	/*
	 * HOST_POLICY_DENIED: Denied by the host firewall
	 *
	 * A [rule](host-firewall.md) selects this host, and none allows this client on this port.
	 */
	DROP_HOST_POLICY = 242,
	/*
	 * HOST_POLICY_DENY: Denied by a deny rule of the host firewall
	 *
	 * An `ingressDeny` for this host matches, which takes precedence over all allows.
	 */
	DROP_HOST_POLICY_DENY = 243,

	/* ## Block lists */

	/*
	 * BLOCKED: Source is on a block list
	 *
	 * `weir block check ADDRESS` names the [list](block.md). These drops are only counted.
	 */
	DROP_BLOCKED = 244,

	/* ## Several clusters */

	/*
	 * NOT_IN_MESH: Other clusters reach only mesh networks
	 *
	 * A container of [another cluster](mesh.md) has a connection with a host, or with an address on a network
	 * without `weir.span=mesh`.
	 */
	DROP_NOT_IN_MESH = 246,

	/*
	 * ## Errors of the datapath
	 *
	 * These should not occur. If one of them continues, please [report it](../troubleshooting.md#report-a-bug).
	 */

	/*
	 * NO_CONFIGURATION_AVAILABLE_TO_PERFORM_POLICY_DECISION: No configuration available to perform policy decision
	 *
	 * The datapath does not know the container's interface. This can happen for a moment while a container is
	 * removed.
	 */
	DROP_NO_CONFIGURATION = 165,
	/*
	 * ERROR_WRITING_TO_PACKET: Error writing to packet
	 *
	 * The kernel refused to change the packet, for example because it has no memory left.
	 */
	DROP_WRITE_ERROR = 141,
};
