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
	 * No rule allows the connection. Either rules select the container for this direction and none of them matches,
	 * or no rule selects it and the [default isolation](isolation.md) denies it, for example between two networks.
	 * Trace the connection, then [add a rule](../guides/rules.md) or put both containers on one network: `weir
	 * policy trace -s container-name:tool -d container-name:shop-db-1 --dport 5432/tcp -v`.
	 *
	 * Denied connections time out, except the egress of a container with the label `weir.deny-response=icmp`. With
	 * the setting `policy-deny-response: icmp`, every container gets an ICMP error for packets that its own host
	 * denies. Connections then fail at once, and TCP over IPv6 after a second. Clients outside never get one.
	 */
	DROP_POLICY = 133,
	/*
	 * POLICY_DENY: Policy denied by denylist
	 *
	 * A deny rule (`ingressDeny` or `egressDeny`) matches. Deny rules take precedence over all allow rules. `weir
	 * policy trace` names the rule.
	 */
	DROP_POLICY_DENY = 181,
	/*
	 * AUTH_REQUIRED: Authentication required: needs cluster encryption
	 *
	 * A rule allows the connection, but [requires authentication](policy.md), and the peer is neither on this host
	 * nor on an encrypted path. The flow and `weir policy trace` name the rule. For a container of another host,
	 * run `weir cluster encryption on`; `weir cluster encryption status` shows hosts that are not encrypted yet.
	 * Peers outside the cluster are never authenticated: narrow the rule, or add an entry with the mode `disabled`.
	 * The mode `test-always-fail` denies every peer.
	 */
	DROP_AUTHENTICATION_REQUIRED = 189,
	/*
	 * NO_DNS_PROXY: DNS rules need the agent
	 *
	 * The rules for the container contain DNS names, so the agent has to handle its queries, and it is not running.
	 * Addresses that names have resolved to before stay reachable. The next agent answers the queries; see
	 * `systemctl status weir`. Fragmented queries are dropped for the same reason.
	 */
	DROP_NO_DNS_PROXY = 221,
	/*
	 * DNS_NAME: DNS query denied
	 *
	 * The agent has refused a DNS query of a container with DNS rules. The end of the line is the name. Either no
	 * rule allows the container to resolve it, or the destination is not a DNS server that Docker has configured
	 * for the container. See [Limit egress to domains](../guides/egress.md).
	 */
	DROP_DNS_NAME = 222,
	/*
	 * NAME_LIMIT: Too many addresses of DNS names
	 *
	 * An allowed name has resolved to a new address, but a [limit](dns.md) is reached and no address has expired.
	 * Connections to that address are denied. `weir status` shows which limit it is. Only the agent reports this
	 * reason.
	 */
	DROP_NAME_LIMIT = 223,
	/*
	 * NO_REQUEST_PROXY: Rules on requests need the proxy
	 *
	 * The connection has [L7 rules](l7.md) (HTTP, gRPC, Kafka or SNI), and the proxy does not run or does not have
	 * them yet. That takes a moment after a change, and the client repeats its packet. If it continues, `weir
	 * status` says why.
	 */
	DROP_NO_REQUEST_PROXY = 224,
	/*
	 * LEFT_PROXY: Connection no longer passes the proxy
	 *
	 * The connection was opened through the proxy, because of an [L7 rule](l7.md) or a [secret](secrets.md) that no
	 * longer applies to its server. It cannot continue without the proxy, so the client gets a reset. A new
	 * connection works.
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
	 * All networks of the container were created with `--internal`, so it cannot reach anything outside. Connect
	 * the container to another network if it needs access. With the gateway mode `isolated`, connections with the
	 * host get this reason too.
	 */
	DROP_INTERNAL_NETWORK = 211,
	/*
	 * HOST_MASQUERADED: Masqueraded as the host
	 *
	 * The packet has the host's source address, but comes from somewhere else, and the host masqueraded it:
	 * typically a container on a Docker bridge network. The real sender is unknown, so no rule can allow it. Use a
	 * published port, or connect the sender to a weir network.
	 */
	DROP_HOST_MASQUERADED = 214,
	/*
	 * INVALID_IDENTITY: Invalid identity
	 *
	 * The source or the destination has no identity yet. This happens for a moment while a container starts. If it
	 * continues, check `weir endpoint list` and restart the container.
	 *
	 * Between clusters, it also means that the host of one end has an outdated record of the other end: check `weir
	 * mesh status` in both.
	 */
	DROP_INVALID_IDENTITY = 171,

	/* ## Addresses and routes */

	/*
	 * INVALID_SOURCE_MAC: Invalid source mac
	 *
	 * The source MAC address is not the container's own. Usual causes are a bridge, a macvlan device or a virtual
	 * machine inside the container. Let them use the container's address, with NAT inside the container.
	 */
	DROP_INVALID_SOURCE_MAC = 130,
	/*
	 * INVALID_DESTINATION_MAC: Invalid destination mac
	 *
	 * The frame is not addressed to a MAC address that weir gives in its answers to ARP and neighbour discovery.
	 * Remove static neighbour entries in the container.
	 */
	DROP_INVALID_DESTINATION_MAC = 131,
	/*
	 * INVALID_SOURCE_IP: Invalid source ip
	 *
	 * The source address belongs to another container, a host, a gateway or a subnet of weir. Usual causes are a
	 * container that forwards packets of other containers, and a packet from outside with such an address. For a
	 * forwarding container, masquerade inside it: `iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE`.
	 */
	DROP_INVALID_SOURCE_IP = 132,
	/*
	 * SOURCE_NOT_NAMED: Source address is not in the label weir.sources
	 *
	 * A container has sent with an address that Docker did not give it: it forwards packets of others, or has a
	 * virtual address. If that is intended, name the addresses in its label [`weir.sources`](../guides/routers.md),
	 * or masquerade inside it.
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
	 * The address is in a weir subnet, but no container has it now. The container is stopped, or was created again
	 * with another address. `weir monitor` names the container that had the address last. Resolve the name again,
	 * or give the container a fixed address with `--ip`.
	 */
	DROP_STALE_OR_UNROUTABLE = 151,
	/*
	 * NO_UPLINK: No uplink towards destination
	 *
	 * The host has no route to the destination, or the route uses a device that is not an uplink, such as a Docker
	 * bridge. Check `ip route get ADDRESS` on the host and the uplinks in `weir status`.
	 */
	DROP_NO_UPLINK = 210,
	/*
	 * FIB_LOOKUP_FAILED: FIB lookup failed
	 *
	 * The host's routing table forbids the destination (a `blackhole` or `prohibit` route). Check `ip route get
	 * ADDRESS` on the host.
	 */
	DROP_FIB_FAILED = 169,
	/*
	 * CT_MISSING_TCP_ACK_FLAG: Fragmentation needed
	 *
	 * The packet is larger than the MTU of its route. The sender gets the right size in an ICMP error and sends
	 * smaller packets (on Linux 5.12 and later). If connections stall, create the network with a smaller MTU, for
	 * example `-o weir.mtu=1400`. The name is the one that Hubble has for this number.
	 */
	DROP_FRAGMENTATION_NEEDED = 136,
	/*
	 * TTL_EXCEEDED: TTL exceeded
	 *
	 * The packet has no hops left. `traceroute` causes this on purpose; otherwise look for a routing loop, or for a
	 * program that sends with TTL 1 to another network. Within a network packets keep their TTL.
	 */
	DROP_TTL_EXCEEDED = 196,
	/*
	 * MULTICAST_HANDLED: Multicast handled
	 *
	 * A broadcast or multicast frame that no container receives, such as every interface sends when it comes up.
	 * weir forwards UDP datagrams and VRRP to the other containers of the network, and no other broadcast or
	 * multicast. This reason is only counted: `weir monitor` does not print it.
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
	 * The uplink has no address of the packet's IP family to send from. Usually a container with IPv6 connects to
	 * the internet, and the uplink has no global IPv6 address. Add one to the uplink.
	 */
	DROP_NAT_NO_MAPPING = 167,
	/*
	 * UNSUPPORTED_PROTOCOL_FOR_NAT_MASQUERADE: Unsupported protocol for NAT masquerade
	 *
	 * SCTP, OSPF, VRRP and ICMP messages other than echo cannot be masqueraded. If the network outside has a route
	 * back to the containers, name the destination in the setting `native-cidr`, or create the Docker network with
	 * `-o com.docker.network.bridge.enable_ip_masquerade=false`.
	 */
	DROP_NAT_UNSUPPORTED = 168,
	/*
	 * NO_MASQUERADE_PORT: No free masquerade port
	 *
	 * weir found no free source port for a connection to this remote address and port: too many connections to it
	 * are open. Keep connections open and use them again, or enlarge the range with the setting `masquerade-ports`.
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
	 * Another host has forwarded a client of its [published port](services.md) to a container of this host, but no
	 * published service has this container and port as a backend here. That happens for a moment after a service
	 * has changed. If it continues, compare `weir service list` and `weir status` on both hosts.
	 */
	DROP_NOT_PUBLISHED = 227,
	/*
	 * FOREIGN_SENDER: Source address does not belong to the sending host
	 *
	 * A packet from another host has the source address of a container that the sending host does not have. Either
	 * an attacker forges packets, or the container has just started and its address has not reached this host yet.
	 * With `routing: native`, the sender is recognized by its MAC address, which must not be changed on the way.
	 *
	 * Only the hosts themselves may send to the port of the tunnel (UDP 8472) of a host. Containers, also those of
	 * other drivers, and machines behind a host get this reason if they try; for processes of a host, `sendto`
	 * fails with EPERM. While [encryption](../guides/encryption.md) is on, containers also get it for WireGuard's
	 * ports (UDP 8473 and 8474) of other hosts.
	 */
	DROP_FOREIGN_SENDER = 218,
	/*
	 * UNENCRYPTED: Packet of another host is not encrypted
	 *
	 * [Encryption](../guides/encryption.md) is on, and a packet of a container has arrived without WireGuard.
	 * Either an attacker forges packets, or the sending host's version of weir cannot encrypt. `weir cluster
	 * encryption status` shows such a host.
	 */
	DROP_UNENCRYPTED = 228,
	/*
	 * NO_KEY: No WireGuard device or key for the other host
	 *
	 * [Encryption](../guides/encryption.md) is on, but this host has no working WireGuard device, or the
	 * destination's host has published no key. weir does not send the packet in the clear. `weir cluster encryption
	 * status` shows the cause.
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
	 * The address is the virtual IP of a weir service (a load balancer), but the service does not have this port,
	 * or none of its containers is running and healthy. `weir service list` shows the ports and the state of their
	 * backends.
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
	 * The packet is a reply or an ICMP error, and its connection is unknown or has expired. Single packets after
	 * the end of a connection are harmless. If long idle connections break, enable TCP keep-alive.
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
	 * The connection could not be recorded, because the table is full or the kernel has no memory for the entry.
	 * Check the host's memory, and `weir status` for the state of the maps.
	 */
	DROP_CT_INSERT_FAILED = 155,
	/*
	 * FIRST_LOGICAL_DATAGRAM_FRAGMENT_NOT_FOUND: First logical datagram fragment not found
	 *
	 * Only the first fragment of a datagram contains the ports. It was dropped, or it arrived after this one. Look
	 * for another drop of the same source, or send datagrams that fit into the MTU.
	 */
	DROP_FRAGMENT_NOT_FOUND = 175,

	/* ## Packets that weir does not forward */

	/*
	 * INVALID_PACKET_DROPPED: Invalid packet
	 *
	 * Header fields contradict each other: for example a wrong length, TCP with SYN and FIN, or IPv4 addresses in
	 * an IPv6 header. Usual causes are port scanners and faulty software. Capture it with `tcpdump` in the
	 * container.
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
	 * weir does not forward this protocol. It forwards TCP, UDP, SCTP, ICMP, IP in IP, GRE, ESP (IPsec), L2TP, OSPF
	 * and VRRP. Use a tunnel over UDP, such as WireGuard or IPsec with NAT traversal.
	 */
	DROP_UNKNOWN_L4 = 142,
	/*
	 * TUNNEL_IN_USE: Tunnel protocol is in use
	 *
	 * A container has sent GRE, ESP, IP in IP or L2TP to a machine outside. These have no ports, so replies can
	 * only be told apart by the remote address. Either another container has such a tunnel to this address, or the
	 * host itself uses the protocol: see [tunnels](docker.md). Use a tunnel over UDP, or a network without
	 * masquerading.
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
	 * A router advertisement, a redirect or another message that only the gateway may send. Usually a router daemon
	 * runs in the container. No rule allows it.
	 */
	DROP_FORBIDDEN_ICMP6 = 176,
	/*
	 * FOREIGN_PROBE: Probe of an unknown host
	 *
	 * A machine that is not a host of the cluster has sent a [probe](cluster.md#health-probes). That happens for a
	 * moment while a host joins, and until an evicted host has left. These drops are counted, but cause no flow.
	 */
	DROP_FOREIGN_PROBE = 225,
	/*
	 * INVALID_IPV6_EXTENSION_HEADER: Invalid IPv6 extension header
	 *
	 * weir forwards packets with a fragment header or a jumbo payload, and no other extension header. Packets with
	 * a routing header, destination options or IPsec headers are dropped.
	 */
	DROP_INVALID_EXTENSION_HEADER = 156,
	/*
	 * IP_OPTIONS: IP options not supported
	 *
	 * The IPv4 header contains options, such as a source route. IGMP also uses one: programs that join a multicast
	 * group cause this drop, and it is harmless.
	 */
	DROP_IP_OPTIONS = 213,
	/*
	 * VLAN_FILTERED: VLAN traffic disallowed by VLAN filter
	 *
	 * The frame has a VLAN tag. Do not use VLAN interfaces inside the container; connect it to several networks
	 * instead.
	 */
	DROP_VLAN = 182,

	/* ## The host's own rules */

	/*
	 * REDIRECTED: Redirected to a container by the host
	 *
	 * A `DNAT` rule of the host has changed the destination of a packet to another container. Policy has not
	 * allowed this connection. Connect to the container's address or to a service instead.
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
	 * [weir's nftables tables](host.md) were missing, so the host has treated a packet of a container's connection
	 * as its own, and has answered with a reset. weir drops that reset, and the connection continues when the agent
	 * has restored them. These drops are only counted.
	 */
	DROP_STRAY_RESET = 240,

	/* ## Host firewall */

	/*
	 * HOST_POLICY_DENIED: Denied by the host firewall
	 *
	 * A rule selects this host, and none allows this client on this port of the host. See [Host
	 * firewall](host-firewall.md).
	 */
	DROP_HOST_POLICY = 242,
	/*
	 * HOST_POLICY_DENY: Denied by a deny rule of the host firewall
	 *
	 * An item of `ingressDeny` in a rule for this host matches. It takes precedence over all items that allow.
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
	 * One end is a container of [another cluster](mesh.md), and the other one is a host, or a container's address
	 * on a network without `weir.span=mesh`. Connect the container to a mesh network.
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
