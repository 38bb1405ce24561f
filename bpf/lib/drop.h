/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Drop reasons: why weir has dropped a packet, as `weir observe` and `weir monitor` show it. Numbers up to 205 are from
 * Cilium's monitor API, numbers from 210 on are weir's own. Numbers are never reused. Functions return 0 or one of
 * these; only entry programs turn them into events and counters.
 *
 * The comment of a reason has its name for filters and metrics, its text for flows, and its explanation for users.
 * scripts/generate reads them. Links start in docs/reference.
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
	 * By default, the client gets no answer, and its connection times out. With the setting `policy-deny-response:
	 * icmp`, a container gets an ICMP error for each connection that its own host denies. With the label
	 * `weir.deny-response=icmp`, a container gets an error for the connections that its own egress rules deny. The
	 * error makes a connection fail at once, except that TCP over IPv6 can take a second. Clients outside never get
	 * an error.
	 */
	DROP_POLICY = 133,
	/*
	 * POLICY_DENY: Policy denied by denylist
	 *
	 * A rule in `ingressDeny` or `egressDeny` matches the connection. Such a rule takes precedence over all rules
	 * that allow it. `weir policy trace` names the rule.
	 */
	DROP_POLICY_DENY = 181,
	/*
	 * AUTH_REQUIRED: Authentication required: needs cluster encryption
	 *
	 * A rule [requires authentication](policy.md#require-authentication), and the peer is neither on this host nor
	 * on an encrypted path. If the peer is a container on another host, run `weir cluster encryption on`. Peers
	 * outside the cluster are never authenticated. To allow them, narrow the rule so that it does not match them,
	 * or add an entry for them with `authentication: {mode: disabled}`.
	 */
	DROP_AUTHENTICATION_REQUIRED = 189,
	/*
	 * NO_DNS_PROXY: DNS rules need the agent
	 *
	 * The container has [rules on DNS names](dns.md), or the host has [blocked domains](block-domains.md), so DNS
	 * queries must pass weir's [resolver](dns.md#the-resolver). The query was dropped because it is fragmented, or
	 * because the resolver has ended and no agent has started another one yet. The container can still connect to the addresses that it has resolved before.
	 */
	DROP_NO_DNS_PROXY = 221,
	/*
	 * DNS_NAME: DNS query denied
	 *
	 * The container has sent a DNS query for a name that no [rule](../guides/egress.md) lets it resolve. Or it has
	 * sent the query to a DNS server that Docker has not configured for it. Or the name is denied on one port, and
	 * [leads to a host or a container](deny.md#deny-names-and-requests).
	 */
	DROP_DNS_NAME = 222,
	/*
	 * NAME_LIMIT: Too many addresses of DNS names
	 *
	 * A DNS name that the rules allow has resolved to a new address, but weir cannot allow that address: the
	 * container or the host has reached its [limit of resolved addresses](dns.md#limits). Connections to the new
	 * address are denied. `weir status` says which limit is reached.
	 */
	DROP_NAME_LIMIT = 223,
	/*
	 * NO_REQUEST_PROXY: Rules on requests need the proxy
	 *
	 * [L7 rules](l7.md) apply to the connection, so it must pass weir's proxy. The proxy is not running, has not
	 * loaded these rules yet, or waits for a [map migration](maps.md). If the drops continue, `weir status` says
	 * why.
	 */
	DROP_NO_REQUEST_PROXY = 224,
	/*
	 * LEFT_PROXY: Connection no longer passes the proxy
	 *
	 * The connection was opened through weir's proxy, because an [L7 rule](l7.md) or a [secret](secrets.md) applied
	 * to it. That rule or secret no longer applies, and the open connection cannot continue without the proxy. The
	 * client gets a TCP reset, and can connect again.
	 */
	DROP_LEFT_PROXY = 241,
	/*
	 * MOVED: Connection has moved to another host
	 *
	 * A client has an open TCP connection to a [floating address](floating.md), and its packets have begun to
	 * arrive through another host, for example because the address has moved there. That host forgets the
	 * connection within minutes unless it sees a packet of the server. So weir drops the client's acknowledgements
	 * that carry no data, which makes the server repeat a segment through the new host. The drops end with that
	 * segment, and no data is lost.
	 */
	DROP_MOVED = 245,
	/*
	 * INTERNAL_NETWORK: World denied on internal network
	 *
	 * All networks of the container are `--internal`, so it can have no connections with machines outside the
	 * cluster, and cannot connect to other hosts. If the network has the [gateway mode](docker.md#gateway-modes)
	 * `isolated`, connections with the container's own host are dropped with this reason too.
	 */
	DROP_INTERNAL_NETWORK = 211,
	/*
	 * HOST_MASQUERADED: Masqueraded as the host
	 *
	 * The host has forwarded the packet, and has replaced its source by the host's own address (masquerading). This
	 * typically happens when a container on a Docker bridge connects to the address of a container on a weir
	 * network. weir cannot see the real sender, so no rule can allow the packet. Use a published port, or connect
	 * the sender to a weir network.
	 */
	DROP_HOST_MASQUERADED = 214,
	/*
	 * INVALID_IDENTITY: Invalid identity
	 *
	 * Policy cannot decide, because the client or the server has no [identity](../concepts.md#identities) yet. That
	 * is normal for a moment while a container starts. If the drops continue, restart the container.
	 *
	 * A packet from another host also gets this reason if the two hosts disagree about the identity of a container.
	 * Between [connected clusters](mesh.md), one host may have an outdated record of the container: check `weir
	 * mesh status` in both clusters.
	 */
	DROP_INVALID_IDENTITY = 171,

	/* ## Addresses and routes */

	/*
	 * INVALID_SOURCE_MAC: Invalid source mac
	 *
	 * A container has sent a frame whose source MAC address is not that of its interface. A bridge, a macvlan
	 * device or a virtual machine inside the container causes this. Route their packets through the container with
	 * NAT instead. On one of Docker's bridges, only the MAC addresses of a neighbour and of the bridge are refused.
	 */
	DROP_INVALID_SOURCE_MAC = 130,
	/*
	 * INVALID_DESTINATION_MAC: Invalid destination mac
	 *
	 * A container has sent a frame to a MAC address that weir has not given it by ARP or neighbour discovery.
	 * Remove static neighbour entries in the container; `ip neigh` lists them.
	 *
	 * On one of Docker's bridges, a container with egress rules has sent to a link-local address, and the MAC
	 * address is neither a neighbour's nor the bridge's. Use the peer's ordinary address.
	 */
	DROP_INVALID_DESTINATION_MAC = 131,
	/*
	 * INVALID_SOURCE_IP: Invalid source ip
	 *
	 * The sender may not use the packet's source address, because that address belongs to another container, a
	 * host, a gateway or a subnet of weir. A container that forwards the packets of others must masquerade them:
	 * `iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE`.
	 *
	 * On one of Docker's bridges, this also drops ARP and neighbour discovery that announce the address of a
	 * neighbour or of the gateway. And a container with ingress rules gets no packet that could not be checked at
	 * its sender, such as an ICMP error about an unknown connection.
	 */
	DROP_INVALID_SOURCE_IP = 132,
	/*
	 * SOURCE_NOT_ALLOWED: Egress rules do not allow the source address
	 *
	 * A container with egress rules on one of Docker's bridges has opened a connection to a container or the host
	 * from an address that Docker did not give it, for example for a client of a VPN. The replies go to that
	 * address, so its egress rules must allow it, on all ports. Add the range to them, or masquerade the packets
	 * inside the container.
	 */
	DROP_SOURCE_NOT_ALLOWED = 249,
	/*
	 * SOURCE_NOT_NAMED: Source address is not in the label weir.sources
	 *
	 * A container has sent from an address that Docker did not give it, for example because it forwards packets
	 * from a VPN. Add the address to the container's label [`weir.sources`](../guides/routers.md), or masquerade
	 * the packets inside the container.
	 */
	DROP_SOURCE_NOT_NAMED = 237,
	/*
	 * NO_NEIGHBOUR: Next hop is no container of this network and host
	 *
	 * A container has a route via another container, such as `192.168.7.0/24 via 10.210.0.5`. weir follows such a
	 * route only to a container of the same network on the same host, and none of these has the address 10.210.0.5.
	 * The container that acts as the router has stopped, or runs on another host.
	 *
	 * The same restriction applies to a packet whose source is a [secondary address](../guides/routers.md), one
	 * from the label `weir.sources`: it can only go to a container of the same network on the same host. To reach
	 * other destinations, masquerade the packet inside the container that sends it.
	 */
	DROP_NO_NEIGHBOUR = 238,
	/*
	 * NOT_ROUTABLE: Cannot be routed through a container
	 *
	 * A container has routed a packet via another container, which acts as a [router](../guides/routers.md). weir
	 * does not allow that for a packet to a third container, a service or a host, nor for a reply to a client of a
	 * published port. Route these packets via the network's gateway.
	 *
	 * A packet to a router or to a [virtual IP that containers share](../guides/routers.md#share-a-virtual-ip) is
	 * also dropped if L7 rules or DNS rules apply to it. The proxy and the agent enforce these rules by sending the
	 * request themselves, which would bypass that container.
	 */
	DROP_NOT_ROUTABLE = 239,
	/*
	 * UNKNOWN_L3_TARGET_ADDRESS: Unknown L3 target address
	 *
	 * weir cannot forward packets to this destination address. Examples are a loopback address, a link-local
	 * address, and the address of a network's gateway if the host does not have that address.
	 */
	DROP_UNKNOWN_L3_TARGET = 150,
	/*
	 * STALE_OR_UNROUTABLE_IP: no container has this address
	 *
	 * The destination is an address for containers, but no running container has it. Usually the container has
	 * stopped, or was restarted with another address, and the client still uses the old one. `weir monitor` names
	 * that container. Make the client resolve the container's name again, or give the container a fixed address
	 * with `--ip`.
	 */
	DROP_STALE_OR_UNROUTABLE = 151,
	/*
	 * NO_UPLINK: No uplink towards destination
	 *
	 * The host has no route to the destination, or the route leads through a device that weir does not use for the
	 * traffic of containers, such as a Docker bridge. An uplink is a network interface that leads to other
	 * machines. Compare the device in `ip route get ADDRESS` with the uplinks in `weir status`.
	 */
	DROP_NO_UPLINK = 210,
	/*
	 * FIB_LOOKUP_FAILED: FIB lookup failed
	 *
	 * The lookup in the host's routing table (FIB) has failed, usually because a `blackhole` or `prohibit` route
	 * forbids the destination.
	 */
	DROP_FIB_FAILED = 169,
	/*
	 * CT_MISSING_TCP_ACK_FLAG: Fragmentation needed
	 *
	 * The packet is larger than the MTU of its route. From Linux 5.12 on, the sender gets an ICMP error with the
	 * size that fits. If connections stall, create the network with a smaller `weir.mtu`. The name in capitals has
	 * nothing to do with the cause: it is the name that Cilium's Hubble uses for this number.
	 */
	DROP_FRAGMENTATION_NEEDED = 136,
	/*
	 * TTL_EXCEEDED: TTL exceeded
	 *
	 * The packet's TTL (in IPv6, its hop limit) has run out. The cause is `traceroute`, a routing loop, or a
	 * program that sends with TTL 1 to another network. Between containers of one network, packets keep their TTL.
	 */
	DROP_TTL_EXCEEDED = 196,
	/*
	 * MULTICAST_HANDLED: Multicast handled
	 *
	 * No container receives this broadcast or multicast packet. weir forwards only those of UDP and VRRP, and only
	 * within the sender's network. Every new interface sends a few other ones, so some of these drops are normal.
	 * They are only counted, and are not shown as flows.
	 */
	DROP_MULTICAST = 201,

	/*
	 * ## Masquerading and published ports
	 *
	 * These reasons concern packets whose addresses are translated, and packets between the hosts of a cluster,
	 * with or without encryption. To masquerade a packet is to replace its source by an address of the host.
	 *
	 * By default, Linux's netfilter masquerades the connections of containers to the outside. It does not report
	 * its drops to weir; `conntrack -S` counts them. Reasons 167, 168 and 212 occur only where weir's own programs
	 * masquerade. With [`host-routing: direct`](netfilter.md#direct-host-routing), they do that for connections to the
	 * outside. In every mode, they do it in a few special cases, such as a container that connects to its own
	 * published port.
	 */

	/*
	 * NO_MAPPING_FOR_NAT_MASQUERADE: No mapping for NAT masquerade
	 *
	 * weir cannot masquerade the packet, because the host's outgoing interface has no address of the packet's IP
	 * version. Usually a container has sent IPv6, and the host has no global IPv6 address.
	 */
	DROP_NAT_NO_MAPPING = 167,
	/*
	 * UNSUPPORTED_PROTOCOL_FOR_NAT_MASQUERADE: Unsupported protocol for NAT masquerade
	 *
	 * weir cannot masquerade SCTP, OSPF, VRRP, or ICMP other than echo (ping). If the destination has a route back
	 * to the containers, it needs no masquerading. In that case, add the destination to the setting `native-cidr`,
	 * or create the network with `-o com.docker.network.bridge.enable_ip_masquerade=false`.
	 */
	DROP_NAT_UNSUPPORTED = 168,
	/*
	 * NO_MASQUERADE_PORT: No free masquerade port
	 *
	 * Each masqueraded connection to the same remote address and port needs its own source port on the host, and
	 * weir has found no free one. Make the clients reuse their connections, or enlarge the range of ports in the
	 * setting `masquerade-ports`.
	 */
	DROP_NO_MASQUERADE_PORT = 212,
	/*
	 * MAPPING_LOST: Masquerade mapping of an established connection lost
	 *
	 * weir never reports this reason. It is listed only because its number is reserved.
	 */
	DROP_MAPPING_LOST = 217,
	/*
	 * NOT_PUBLISHED: Relayed to a port that is not published
	 *
	 * A client has connected to a [published port](services.md) of another host, and that host has forwarded
	 * (relayed) the connection to a container on this host. But this host does not know the container as a backend
	 * of a published port. The two hosts can disagree like this for a moment after a service has changed. If the
	 * drops continue, compare `weir service list` on both hosts.
	 */
	DROP_NOT_PUBLISHED = 227,
	/*
	 * FOREIGN_SENDER: Source address does not belong to the sending host
	 *
	 * A packet has the source address of a container on another host, but has not come from that host. Either the
	 * packet is forged, or the container has just started and this host does not know it yet. With `routing:
	 * native`, weir recognizes the sending host by its MAC address, so nothing between the hosts may change that
	 * address.
	 *
	 * This reason also protects the tunnel between the hosts, to whose port (UDP 8472) only weir and the kernel may
	 * send. A packet to that port of a host is dropped if it comes from a container of any network driver, or from
	 * a machine that the host routes for. A process of the host gets the error EPERM instead. With
	 * [encryption](../guides/encryption.md), containers may not send to WireGuard's ports of other hosts either
	 * (UDP 8473 and 8474). Nor may a container run a masqueraded [tunnel without
	 * ports](protocols.md#tunnels-without-ports), such as GRE, to another host of the cluster.
	 */
	DROP_FOREIGN_SENDER = 218,
	/*
	 * UNENCRYPTED: Packet of another host is not encrypted
	 *
	 * [Encryption](../guides/encryption.md) is on, but a packet from another host or from one of its containers has
	 * arrived unencrypted. Either the packet is forged, or that host runs a version of weir that cannot encrypt.
	 * `weir cluster encryption status` shows the state of encryption.
	 */
	DROP_UNENCRYPTED = 228,
	/*
	 * NO_KEY: No WireGuard device or key for the other host
	 *
	 * [Encryption](../guides/encryption.md) is on, but weir cannot encrypt a packet for another host: this host has
	 * no working WireGuard device, or the other host has not published its key. weir drops the packet instead of
	 * sending it unencrypted. `weir cluster encryption status` shows the state of encryption.
	 */
	DROP_NO_KEY = 229,
	/*
	 * PORT_CLASH: Source port in use by a connection through another address
	 *
	 * A client uses one source port for two connections that reach the same port of a container through different
	 * addresses or published ports. For example, the host's ports 8080 and 8081 both lead to port 80 of `web`, and
	 * the client connects to each from its port 40000. `web` could not tell the two connections apart, so weir
	 * normally gives the second one [another source port](services.md#source-ports).
	 *
	 * The packet is dropped if weir cannot do that: it finds no free port, the protocol is SCTP, or the packet is
	 * not the first of its connection. If the client is a container that opens a TCP connection, it repeats its SYN
	 * after a second, and gets "connection refused" if the conflict still exists. Let the client use a different
	 * source port for each connection.
	 */
	DROP_PORT_CLASH = 215,
	/*
	 * SERVICE_BACKEND_NOT_FOUND: Service backend not found
	 *
	 * A client has connected to a service, but the service does not have this port, or none of its backends is
	 * running and healthy. `weir service list` shows the ports and backends.
	 */
	DROP_NO_BACKEND = 158,
	/*
	 * NOT_TRANSLATED: No translation between IPv6 and IPv4 for this packet
	 *
	 * An IPv6 client uses a published port of a container that has only IPv4, so weir has to translate each packet
	 * between the two versions. It translates TCP and UDP. It cannot translate UDP without a checksum, fragments of
	 * TCP, or ICMP errors other than "packet too big". Create the network with `--ipv6`, so that no translation is
	 * needed.
	 */
	DROP_NOT_TRANSLATED = 216,

	/*
	 * ## Connections and fragments
	 *
	 * weir keeps an entry for each connection in its connection table, so that replies pass without a rule of their
	 * own. This is called connection tracking, or "CT" in the names that come from Cilium.
	 */

	/*
	 * UNKNOWN_CONNECTION_TRACKING_STATE: Unknown connection tracking state
	 *
	 * The packet is a reply or an ICMP error, but the connection table has no entry for its connection: the entry
	 * has expired, or never existed. Occasional drops are harmless. If connections break after they were idle,
	 * enable TCP keep-alive in the client or the server.
	 */
	DROP_NO_CONNECTION = 163,
	/*
	 * SHARE_FULL: Too many open connections
	 *
	 * A container has so many open connections that it has used up its [connection
	 * quota](scale.md#connections-of-a-host), the share of the connection table that one container may fill. Its
	 * new connections are dropped, and its open ones continue. Check whether the container closes its connections,
	 * or [enlarge the table](scale.md#change-the-size).
	 */
	DROP_SHARE_FULL = 230,
	/*
	 * CT_MAP_INSERTION_FAILED: CT: Map insertion failed
	 *
	 * weir could not store the connection, because the connection table is full or the kernel has no memory for the
	 * entry. The line `maps` of `weir status` warns if the table is nearly full; in that case, [enlarge
	 * it](scale.md#change-the-size).
	 */
	DROP_CT_INSERT_FAILED = 155,
	/*
	 * FIRST_LOGICAL_DATAGRAM_FRAGMENT_NOT_FOUND: First logical datagram fragment not found
	 *
	 * The packet is a fragment of a larger IP packet (a datagram). Only the first fragment has the ports, which
	 * policy needs, and that fragment was dropped or has not arrived yet. Look for another drop with the same
	 * source, which shows why the first fragment was dropped. Or send smaller datagrams, which need no fragments.
	 */
	DROP_FRAGMENT_NOT_FOUND = 175,

	/*
	 * ## Packets that weir does not forward
	 *
	 * On one of Docker's bridges, these packets are dropped only in a direction in which a container has rules.
	 */

	/*
	 * INVALID_PACKET_DROPPED: Invalid packet
	 *
	 * The packet's headers are malformed or contradict each other. Examples are a wrong length, the TCP flags SYN
	 * and FIN together, and IPv4 addresses in an IPv6 header. Port scanners send such packets.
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
	 * A container runs a [tunnel](protocols.md#tunnels-without-ports) with GRE, ESP, IP in IP or L2TP. These protocols
	 * have no ports, so after masquerading, only the protocol and the remote address show whom a reply is for. The
	 * packet is dropped because another container already uses this protocol with this remote address, or because
	 * the host itself uses the protocol. Use a tunnel over UDP, or a network without masquerading.
	 */
	DROP_TUNNEL_IN_USE = 236,
	/*
	 * UNKNOWN_ICMPV4_TYPE: Unknown ICMPv4 type
	 *
	 * The packet is an ICMP redirect, router advertisement or router solicitation. Such messages could change the
	 * routes of other containers, so weir drops them whatever the rules allow.
	 */
	DROP_UNKNOWN_ICMP4_TYPE = 144,
	/*
	 * UNKNOWN_ICMPV6_TYPE: Unknown ICMPv6 type
	 *
	 * The packet is an ICMPv6 message of the reserved type 0. Or it is an ICMPv6 error about a message that cannot
	 * have caused one: another error, or a message that weir never forwards, such as a router advertisement.
	 */
	DROP_UNKNOWN_ICMP6_TYPE = 146,
	/*
	 * FORBIDDEN_ICMPV6_MESSAGE: Forbidden ICMPv6 message
	 *
	 * The packet is a router advertisement, a redirect or another ICMPv6 message that only the gateway may send.
	 * weir drops these whatever the rules allow.
	 */
	DROP_FORBIDDEN_ICMP6 = 176,
	/*
	 * FOREIGN_PROBE: Probe of an unknown host
	 *
	 * A machine that this host does not know as a host of the cluster has sent a [health
	 * probe](cluster.md#health-probes). That is normal while the machine joins the cluster, and after `weir cluster
	 * evict` has removed it. Only a container's attempt to connect is a flow.
	 */
	DROP_FOREIGN_PROBE = 225,
	/*
	 * INVALID_IPV6_EXTENSION_HEADER: Invalid IPv6 extension header
	 *
	 * The IPv6 packet has an extension header that weir does not forward, such as a routing header, destination
	 * options or IPsec's authentication header (AH). Only a fragment header and the header of a jumbo payload pass.
	 */
	DROP_INVALID_EXTENSION_HEADER = 156,
	/*
	 * IP_OPTIONS: IP options not supported
	 *
	 * The IPv4 header has options, such as a source route, and weir forwards no such packets. A container that
	 * joins a multicast group sends IGMP messages with an option; these drops are harmless.
	 */
	DROP_IP_OPTIONS = 213,
	/*
	 * VLAN_FILTERED: VLAN traffic disallowed by VLAN filter
	 *
	 * A container has sent a frame with a VLAN tag, which weir does not forward. Instead of using VLANs in the
	 * container, connect it to several networks.
	 */
	DROP_VLAN = 182,

	/* ## The host's own rules */

	/*
	 * REDIRECTED: Redirected to a container by the host
	 *
	 * A container has sent a packet whose destination a `DNAT` rule in the host's firewall has changed to another
	 * container. Policy has only decided on the original destination, so weir does not deliver the packet. Connect
	 * to the other container's own address, or use a service.
	 */
	DROP_REDIRECTED = 233,
	/*
	 * NOT_FORWARDED: The host does not forward to this container
	 *
	 * Another machine has sent a packet directly to a container's address instead of to a published port, and no
	 * rule in the host's `FORWARD` chain accepts it. Publish the port. Or accept the packet in the chain
	 * `DOCKER-USER`, and also allow it in weir's policy.
	 */
	DROP_NOT_FORWARDED = 234,
	/*
	 * STRAY_RESET: The host would reset a connection of a container
	 *
	 * [weir's nftables tables](netfilter.md#weirs-own-rules) were missing, for example after `nft flush ruleset`.
	 * Without them, the host takes the packets of a container's connection for its own, and answers them with a
	 * TCP reset. weir drops that reset, so the connection only pauses until the agent has restored the tables.
	 * These drops are only counted, and are not shown as flows.
	 */
	DROP_STRAY_RESET = 240,

	/* ## Host firewall */

	/*
	 * HOST_POLICY_DENIED: Denied by the host firewall
	 *
	 * A rule of the [host firewall](host-firewall.md) selects this host, so only the clients that a rule allows can
	 * connect to it. No rule allows this client on this port.
	 */
	DROP_HOST_POLICY = 242,
	/*
	 * HOST_POLICY_DENY: Denied by a deny rule of the host firewall
	 *
	 * An `ingressDeny` rule of the [host firewall](host-firewall.md) matches the connection. Such a rule takes
	 * precedence over all rules that allow it.
	 */
	DROP_HOST_POLICY_DENY = 243,

	/* ## Block lists */

	/*
	 * BLOCKED: Source is on a block list
	 *
	 * The packet's source address is on a [block list](block.md), or, in the direction egress, its destination.
	 * `weir block check ADDRESS` names the list. These drops are only counted, and are not shown as flows.
	 */
	DROP_BLOCKED = 244,
	/*
	 * BLOCKED_DOMAIN: Domain is on a block list
	 *
	 * The container has sent a DNS query for a [blocked domain](block-domains.md), and has got the answer that the
	 * name does not exist. The flow names the list. No rule can allow it, but `weir block exempt add DOMAIN` does.
	 */
	DROP_BLOCKED_DOMAIN = 247,

	/* ## Several clusters */

	/*
	 * NOT_IN_MESH: Other clusters reach only mesh networks
	 *
	 * Containers of [another cluster](mesh.md) can have connections only with containers on mesh networks, which
	 * are those with `weir.span=mesh`. The other end of this connection is a host, or a container's address on a
	 * network without that option.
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
