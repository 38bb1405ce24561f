/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The last step for a packet that policy or its connection's entry has let pass ("admitted"): translates its addresses
 * and delivers it to a container of this host, to the host's network stack, or to "the world", which is any machine
 * outside. `deliver_local` and `deliver_world` are the entry points. `context` is the state of the current packet
 * (context.h).
 *
 * Packets for the world take one of two paths, which `context->stack.way` selects. Normally the host's stack forwards
 * them and netfilter masquerades them (`stack_send`). With direct host routing (WAY_DIRECT), the programs look up the
 * route, masquerade the packet and send it to the uplink (`direct_send`).
 *
 * For example, if a client has connected to 192.0.2.10:8080 and the container replies from 10.210.0.3:80,
 * `frontend_rewrite_source` restores 192.0.2.10:8080.
 */
#pragma once
#include "dns/answers.h"
#include "gateway/icmp-error.h"
#include "connection/source.h"
#include "network/portless.h"
#include "overlay/tunnel.h"
#include "stack/handover.h"

/* Whether the packet is from a client to a backend of a service. */
static __always_inline bool is_balanced_request(const struct context *context)
{
	return context->service.backend && !context->ct.reply;
}

/*
 * Delivers a packet to a container of this host. Within a network the packet keeps its TTL, as on a bridge: some
 * protocols send with TTL 1 to their neighbours, for example BGP. The TTL of a request to a service is decremented, as
 * at a router. Returns 0 or a drop reason.
 */
static __always_inline int deliver_local(struct __sk_buff *skb, struct context *context)
{
	const struct ct_end *end = &context->destination.end;
	const bool keeps_ttl = context->delivery.on_link && !is_balanced_request(context);
	int reason = keeps_ttl ? 0 : ttl_decrement(skb, context->packet.is6);
	struct ethhdr *eth;

	if (reason)
		return reason;
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth)
		return DROP_INVALID;
	mac_copy(eth->h_dest, end->mac);
	mac_copy(eth->h_source, end->gateway_mac);
	trace_forward(context, TRACE_TO_ENDPOINT);
	answer_observe(skb, context);
	context->outcome.action = bpf_redirect_peer(end->ifindex, 0);
	return 0;
}

/* Delivers a packet of the host's stack to the L7 proxy. Returns the tc action. */
static __always_inline int deliver_proxy(struct __sk_buff *skb, const struct context *context)
{
	const struct ct_end *end = &context->destination.end;
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth)
		return TC_ACT_SHOT;
	mac_copy(eth->h_dest, end->mac);
	mac_copy(eth->h_source, end->gateway_mac);
	return bpf_redirect(end->ifindex, 0);
}

/*
 * Returns the length of the IP packet on the wire, of one segment for GSO packets; 0 = unknown. `growth` is added for a
 * header that will become larger.
 */
static __always_inline __u16 packet_length(struct __sk_buff *skb, const struct packet *packet, __u32 growth)
{
	__u32 length = skb->len;

	/* not gso_segs, which is 1 for a single segment of TCP */
	if (skb->gso_size)
		length = packet->l4 + packet->l4_length + skb->gso_size;
	length += growth - L3_OFFSET;
	return length <= 0xffff ? length : 0;
}

/* The route to a destination outside the host. */
struct route {
	__u32 ifindex;
	struct bpf_redir_neigh next_hop; /* a router, or the destination itself */
	__u32 input;			 /* device for which the route is looked up; 0 = that of the packet */
} __attribute__((aligned(8)));		 /* the address of the next hop is read in two halves */

static __always_inline void route_store(struct route *route, const struct bpf_fib_lookup *fib, __u32 ifindex)
{
	route->ifindex = ifindex;
	route->next_hop.nh_family = fib->family;
	/* both structs have the IPv4 address in the first word */
	__builtin_memcpy(route->next_hop.ipv6_nh, fib->ipv6_dst, sizeof(fib->ipv6_dst));
}

/*
 * Sends the packet along a route. It passes the next hop, or else the kernel would look that up again by the translated
 * source address.
 */
static __always_inline void route_send(struct context *context, struct route *route)
{
	trace_forward(context, TRACE_TO_NETWORK);
	context->outcome.action = bpf_redirect_neigh(route->ifindex, &route->next_hop, sizeof(route->next_hop), 0);
}

/*
 * Finds the route to the packet's destination. `growth` is the number of bytes that an IPv4 packet gains
 * when it is translated to IPv6, else 0. Returns 0 or a drop reason.
 */
static __always_inline int route_find(struct __sk_buff *skb, struct context *context, struct route *route, __u32 growth)
{
	const struct packet *packet = &context->packet;
	const bool is6 = growth || packet->is6;
	/* replies from a published port have the host's address as source */
	const struct addr *source = context->service.translated && !is_balanced_request(context)
					    ? &context->service.frontend
					    : &packet->source;
	const __u32 input = route->input ? route->input : skb->ifindex;
	struct bpf_fib_lookup fib = { .family = is6 ? FAMILY_IPV6 : FAMILY_IPV4, .ifindex = input };
	__u16 length = packet_length(skb, packet, growth);
	const struct config *config = config_get();

	/* for routing rules on ports */
	fib.l4_protocol = packet->protocol;
	fib.sport = packet->tuple.source_port;
	fib.dport = packet->tuple.destination_port;
	fib.tot_len = length;
	if (is6) {
		__builtin_memcpy(fib.ipv6_src, source, sizeof(fib.ipv6_src));
		__builtin_memcpy(fib.ipv6_dst, &packet->destination, sizeof(fib.ipv6_dst));
	} else {
		fib.ipv4_src = source->word[3];
		fib.ipv4_dst = packet->destination.word[3];
	}
	/* the kernel finds no routes to link-local addresses for BPF */
	if (context->delivery.link) {
		route_store(route, &fib, context->delivery.link);
		return 0;
	}
	switch (bpf_fib_lookup(skb, &fib, sizeof(fib), 0)) {
	case BPF_FIB_LKUP_RET_SUCCESS:
		route_store(route, &fib, fib.ifindex);
		return 0;
	case BPF_FIB_LKUP_RET_NO_NEIGH:
		/* before 5.12 the result has no device if the neighbour is unknown */
		route_store(route, &fib, fib.ifindex == input && config ? config->uplink : fib.ifindex);
		return 0;
	case BPF_FIB_LKUP_RET_NOT_FWDED:
	case BPF_FIB_LKUP_RET_UNREACHABLE:
		return DROP_NO_UPLINK;
	case BPF_FIB_LKUP_RET_FRAG_NEEDED:
		/* before 5.12 the result has no MTU */
		if (fib.mtu_result < length)
			context->outcome.mtu = fib.mtu_result - growth;
		/* only the result for a packet that fits has the device */
		fib.tot_len = 1;
		bpf_fib_lookup(skb, &fib, sizeof(fib), 0);
		route->ifindex = fib.ifindex;
		return DROP_FRAGMENTATION_NEEDED;
	default:
		return DROP_FIB_FAILED;
	}
}

/*
 * Whether a socket of the host uses the masquerade port in the context's rewrite. A container that got this port would
 * receive what the remote end sends to that socket.
 */
static __noinline bool nat_is_shared(struct __sk_buff *skb)
{
	const struct context *context = context_get();
	const struct rewrite *rewrite;
	struct bpf_sock_tuple tuple = {};
	const struct tuple *flow;
	struct bpf_sock *socket;
	__u32 size;

	if (!context || is_icmp(context->packet.tuple.protocol))
		return false;
	rewrite = &context->rewrite;
	flow = &context->packet.tuple;
	/* This socket only reserves the container's own published port, so it is no conflict. */
	if (service_find(&rewrite->new_address, rewrite->new_port, flow->protocol, /* has_own_ports */ false))
		return false;
	if (addr_is4(&rewrite->new_address)) {
		tuple.ipv4.saddr = flow->destination.word[3];
		tuple.ipv4.daddr = rewrite->new_address.word[3];
		tuple.ipv4.sport = flow->destination_port;
		tuple.ipv4.dport = rewrite->new_port;
		size = sizeof(tuple.ipv4);
	} else {
		__builtin_memcpy(tuple.ipv6.saddr, &flow->destination, sizeof(tuple.ipv6.saddr));
		__builtin_memcpy(tuple.ipv6.daddr, &rewrite->new_address, sizeof(tuple.ipv6.daddr));
		tuple.ipv6.sport = flow->destination_port;
		tuple.ipv6.dport = rewrite->new_port;
		size = sizeof(tuple.ipv6);
	}
	socket = flow->protocol == IPPROTO_TCP ? bpf_skc_lookup_tcp(skb, &tuple, size, BPF_F_CURRENT_NETNS, 0)
					       : bpf_sk_lookup_udp(skb, &tuple, size, BPF_F_CURRENT_NETNS, 0);
	if (socket)
		bpf_sk_release(socket);
	return socket;
}

/*
 * Returns whether the container can use the masquerade port that was just chosen. If a socket of the host has that
 * port, it deletes the port's entry in weir_nat again and returns false.
 */
static __always_inline bool nat_confirm(struct __sk_buff *skb, const struct context *context)
{
	const struct rewrite *rewrite = &context->rewrite;
	const struct tuple *tuple = &context->packet.tuple;
	struct nat_key key = {};

	if (rewrite->new_port == context->nat.port || !nat_is_shared(skb))
		return true;
	key.remote = tuple->destination;
	key.local = rewrite->new_address;
	key.remote_port = tuple->destination_port;
	key.local_port = rewrite->new_port;
	key.protocol = tuple->protocol;
	bpf_map_delete_elem(&weir_nat, &key);
	return false;
}

/*
 * Prepares masquerading: fills the context's rewrite with the new source address and a free port. Returns 0 or a drop
 * reason.
 */
static __always_inline int masquerade_choose(struct __sk_buff *skb, struct context *context, const struct addr *address)
{
	struct packet *packet = &context->packet;
	struct rewrite *rewrite = &context->rewrite;
	int reason;

	rewrite->new_address = *address;
	if (addr_is_none(&rewrite->new_address))
		return DROP_NAT_NO_MAPPING;
	rewrite->old_address = packet->tuple.source;
	rewrite->old_port = packet->tuple.source_port;
	rewrite->is_source = true;
	if (is_portless(packet->tuple.protocol))
		return portless_claim(context);
	/* SCTP's CRC32c covers the whole packet; ICMP messages other than echo have no id to map replies back */
	if ((packet->tuple.protocol != IPPROTO_TCP && packet->tuple.protocol != IPPROTO_UDP &&
	     !is_icmp(packet->tuple.protocol)) ||
	    packet->tuple.message)
		return DROP_NAT_UNSUPPORTED;
	reason = nat_choose_port(context);
	if (reason)
		return reason;
	if (!nat_confirm(skb, context) && (!nat_search(/* is_random */ true, NAT_FREE) || !nat_confirm(skb, context)))
		return DROP_NO_MASQUERADE_PORT;
	if (rewrite->new_port != context->nat.port || !addr_equal(&rewrite->new_address, &context->nat.address))
		nat_store(context, &rewrite->new_address, rewrite->new_port);
	return 0;
}

/* Returns the host's address that the route prefers as the source of a packet. */
static __always_inline const struct addr *preferred_address(const struct packet *packet, const struct route *route,
							    const struct uplink *uplink)
{
	const struct addr *source = source_of_subnet(&packet->tuple.source);

	if (!source)
		source = source_of_router(route->ifindex, &route->next_hop);
	if (!source)
		source = source_find(route->ifindex, &packet->destination);
	if (source)
		return source;
	return packet->is6 ? &uplink->ip6 : &uplink->ip4;
}

/*
 * Returns the address for masquerading a packet that leaves by an uplink: the preferred one. A connection keeps its
 * address while it leaves by the same device and the host has that address.
 */
static __always_inline const struct addr *masquerade_address(const struct context *context, const struct route *route,
							     const struct uplink *uplink)
{
	const struct addr *preferred = preferred_address(&context->packet, route, uplink);

	if (!context->nat.port || addr_equal(&context->nat.address, preferred) ||
	    nat_has_moved(context, route->ifindex) || !is_host(&context->nat.address))
		return preferred;
	return &context->nat.address;
}

/* Masquerades the packet: replaces its source by an address of the host. Returns 0 or a drop reason. */
static __always_inline int masquerade(struct __sk_buff *skb, struct context *context, const struct addr *address)
{
	int reason = masquerade_choose(skb, context, address);

	return reason ? reason : rewrite_apply(skb);
}

/* Rewrites a reply's source to the published address and port. Returns 0 or a drop reason. */
static __always_inline int frontend_rewrite_source(struct __sk_buff *skb, struct context *context)
{
	struct rewrite *rewrite = &context->rewrite;

	rewrite->old_address = context->packet.tuple.source;
	rewrite->old_port = context->packet.tuple.source_port;
	rewrite->new_address = context->service.frontend;
	rewrite->new_port = context->service.frontend_port;
	rewrite->is_source = true;
	return rewrite_apply(skb);
}

/* Rewrites the frame's destination, `outside`, to the flow's destination. Returns 0 or a drop reason. */
static __always_inline int rewrite_destination(struct __sk_buff *skb, struct context *context,
					       const struct addr *outside, __be16 outside_port)
{
	struct rewrite *rewrite = &context->rewrite;

	rewrite->old_address = *outside;
	rewrite->old_port = outside_port;
	rewrite->new_address = context->packet.destination;
	rewrite->new_port = context->packet.tuple.destination_port;
	rewrite->is_source = false;
	return rewrite_apply(skb);
}

/*
 * Whether the published address has to be chosen: there is none yet, or the container opened the connection from its
 * published port (service/outbound.h) and the address no longer fits the host or the route.
 */
static __always_inline bool frontend_needs_address(const struct context *context, const struct route *route)
{
	if (addr_is_none(&context->service.frontend))
		return true;
	return !context->ct.reply && !context->service.backend &&
	       (!is_host(&context->service.frontend) ||
		(nat_has_moved(context, route->ifindex) && frontend_is_everywhere()));
}

/* Stores the published address of the context in the connection entry. */
__noinline int frontend_store(void)
{
	const struct context *context = context_get();
	struct ct_entry *entry = context ? bpf_map_lookup_elem(&weir_ct, &context->ct.key) : 0;

	if (context && entry)
		entry->frontend = context->service.frontend;
	return 0;
}

/*
 * Whether the packet goes from the end that has opened the connection to the world, so that it may need masquerading.
 * Replies do not, because they keep the address that the client connected to. Neither do packets to a CIDR of the
 * setting `native-cidr`, which keep the container's address.
 */
static __always_inline bool world_is_opened(const struct context *context)
{
	return !context->ct.reply && !(context->destination.ipcache_flags & IPCACHE_NATIVE);
}

/*
 * Translates the source of a packet that leaves the host. New connections are masqueraded, and replies from published
 * ports get the published address. Returns 0 or a drop reason.
 */
static __always_inline int world_translate(struct __sk_buff *skb, struct context *context, const struct route *route,
					   const struct uplink *uplink)
{
	int reason = 0;

	if (context->service.translated && !is_balanced_request(context)) {
		if (frontend_needs_address(context, route)) {
			context->service.frontend = *preferred_address(&context->packet, route, uplink);
			if (addr_is_none(&context->service.frontend))
				return DROP_NAT_NO_MAPPING;
			frontend_store();
		}
		reason = frontend_rewrite_source(skb, context);
	} else if (world_is_opened(context) && !source_is_routed(context)) {
		reason = masquerade(skb, context, masquerade_address(context, route, uplink));
	}
	if (!reason && !context->ct.reply && context->nat.device != route->ifindex)
		return nat_store_device(route->ifindex);
	return reason;
}

/*
 * Passes a reply to the host's stack. If the programs have translated the request (WAY_INPUT), it first restores the
 * published address. `is_foreign` means that the route to the packet's source does not lead to the device on which the
 * packet arrived (`deliver_forward`). Returns 0 or a drop reason.
 */
static __always_inline int stack_reply(struct __sk_buff *skb, struct context *context, bool is_foreign)
{
	const bool translates = context->stack.way == WAY_INPUT;
	const int reason = translates ? frontend_rewrite_source(skb, context) : 0;

	return reason ? reason : deliver_forward(skb, context, is_foreign || translates);
}

/*
 * Passes a packet for the world to the host's stack, where netfilter translates its source. Returns 0 or a drop reason.
 */
static __always_inline int stack_send(struct __sk_buff *skb, struct context *context)
{
	/* a container on several networks may send with the address of another interface */
	const bool is_foreign = context->source.end.ifindex != context->frame.ifindex;
	int reason = 0;

	if (context->ct.reply)
		return stack_reply(skb, context, is_foreign);
	if (is_portless(context->packet.tuple.protocol) && world_is_opened(context) && !source_is_routed(context))
		reason = portless_check(context);
	if (!reason && is_balanced_request(context))
		reason = rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
	return reason ? reason : deliver_forward(skb, context, is_foreign);
}

/* Translates a packet, and sends it through an uplink. `reason` is that of `route_find`. Returns 0 or a drop reason. */
static __always_inline int direct_send(struct __sk_buff *skb, struct context *context, struct route *route, int reason)
{
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &route->ifindex);
	bool is_fragmented;

	/*
	 * Connections to virtual machines behind a bridge pass the stack, so that the host's firewall for them applies.
	 */
	if (uplink && uplink_is_bridge(uplink) && world_is_opened(context) && !context->nat.port)
		return stack_send(skb, context);
	is_fragmented = stack_fragments(skb, reason == DROP_FRAGMENTATION_NEEDED);
	if (reason && !is_fragmented)
		return reason;
	if (!uplink)
		return DROP_NO_UPLINK;
	reason = is_fragmented ? 0 : ttl_decrement(skb, context->packet.is6);
	if (!reason)
		reason = world_translate(skb, context, route, uplink);
	if (!reason && is_balanced_request(context))
		reason = rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
	if (reason)
		return reason;
	if (is_fragmented)
		return stack_routes_to(skb, route->ifindex) ? deliver_forward(skb, context, /* is_foreign */ true)
							    : DROP_FIB_FAILED;
	route_send(context, route);
	return 0;
}

#define CONNECTOR_GATEWAY 0xa9fe7701 /* same as in connector-device.ts */

/*
 * Whether a route leads to the connector, which forwards connections to an upstream HTTP proxy. The routes of the
 * synthetic addresses do, which the agent gives to the names behind that proxy. The connector's device is not an
 * uplink.
 */
static __always_inline bool is_to_connector(const struct route *route)
{
	return route->next_hop.nh_family == FAMILY_IPV4 && route->next_hop.ipv4_nh == bpf_htonl(CONNECTOR_GATEWAY);
}

/*
 * Sends a packet to the world. The route is looked up before any translation, because an ICMP error for a packet that
 * is too large must quote the packet as the container sent it. If the host's stack forwards the connection, the lookup
 * only provides a drop reason, because weir's nftables table checks the output device of each packet. Returns 0 or a
 * drop reason.
 */
static __noinline int deliver_world(struct __sk_buff *skb)
{
	struct context *context = context_get();
	struct route route = {};
	int reason = 0;

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (context->stack.way == WAY_DIRECT || !context->ct.replied) {
		reason = route_find(skb, context, &route, /* growth */ 0);
		if (!reason && is_to_connector(&route))
			return stack_send(skb, context);
		if (!reason && world_is_opened(context) &&
		    !is_exit(context, route.ifindex, &context->packet.destination))
			return DROP_NO_UPLINK;
	}
	return context->stack.way == WAY_DIRECT ? direct_send(skb, context, &route, reason) : stack_send(skb, context);
}
