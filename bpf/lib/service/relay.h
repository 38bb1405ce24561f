/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets a client use a service's published port on one host, although the backend runs on another. The host with the
 * port is the "relay". It chooses the backend, and sends the packet through the tunnel between the hosts, with the
 * client's address unchanged. The tunnel header has RELAY_IDENTITY instead of a container's identity. The backend's
 * host applies policy to that client, and sends replies back to the relay, which gives them the published address.
 * These packets use the tunnel even where containers need none (native routing), because neither their addresses nor a
 * route show their path.
 *
 * For example, a client connects to port 8080 of host a, and the backend runs on host b. The packet passes
 * `relay_forward` on a and `relay_receive` on b. The reply passes `relay_reply` on b, then `relay_deliver` and
 * `relay_return` on a.
 */
#pragma once
#include "../connection/multihome.h"
#include "../packet/mss.h"
#include "../unmasquerade.h"
#include "relayed.h"

/* Whether the packet is from a client of a published port of this host to a backend on another host. */
static __always_inline bool needs_relay(const struct context *context)
{
	return is_balanced_request(context) && !context->service.is_virtual &&
	       (context->destination.ipcache_flags & IPCACHE_REMOTE);
}

/*
 * Returns the size of the largest packet that fits into the tunnel to a host. With native routing, `mtu` leaves no room
 * for the tunnel's headers, so they are subtracted.
 */
static __always_inline __u32 relay_mtu(const struct node *node)
{
	if (!(node->flags & NODE_NATIVE))
		return node->mtu;
	return node->mtu - (addr_is4(&node->address) ? sizeof(struct tunnel_header4) : sizeof(struct tunnel_header6));
}

/*
 * Makes TCP use segments that fit into the tunnel. The kernel fragments larger tunnel packets, so no datagram is lost.
 * Returns 0 or a drop reason.
 */
static __noinline int relay_fit(struct __sk_buff *skb, __u32 mtu)
{
	struct context *context = context_get();

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (context->packet.protocol != IPPROTO_TCP)
		return 0;
	if (context->source.endpoint && packet_length(skb, &context->packet, /* growth */ 0) > mtu) {
		context->outcome.mtu = mtu;
		return DROP_FRAGMENTATION_NEEDED;
	}
	mss_clamp(skb, &context->packet, mtu);
	return 0;
}

static __always_inline int relay_send(struct __sk_buff *skb, struct context *context, const struct addr *host,
				      __u32 identity)
{
	int action;

	if (wireguard_is_missing(bpf_map_lookup_elem(&weir_node, host)))
		return DROP_NO_KEY;
	action = device_send(skb, host, identity);
	if (action < 0)
		return DROP_WRITE_ERROR;
	trace_forward(context, TRACE_TO_OVERLAY);
	context->outcome.action = action;
	return 0;
}

/*
 * Masquerades a client that is a container on a network of this host alone, because other hosts may use its address for
 * a container of their own. Returns 0 or a drop reason.
 */
static __always_inline int relay_masquerade(struct __sk_buff *skb, struct context *context, const struct node *node)
{
	const struct config *config = config_get();
	const __u32 ifindex = config ? config->uplink : 0;
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);
	const struct addr *address = &node->own_address;

	if (addr_is4(address) == context->packet.is6) {
		if (!uplink)
			return DROP_NO_UPLINK;
		address = context->packet.is6 ? &uplink->ip6 : &uplink->ip4;
	}
	return masquerade(skb, context, address);
}

/*
 * On the relay: sends an admitted packet of a client to the host of its backend. `is_container` says whether the client
 * is a container of this host, and must be a constant. Returns 0 or a drop reason.
 */
static __always_inline int relay_forward(struct __sk_buff *skb, struct context *context, bool is_container)
{
	const struct ipcache_entry *backend = ipcache_lookup(&context->packet.destination);
	const struct node *node = backend ? bpf_map_lookup_elem(&weir_node, &backend->tunnel) : 0;
	int reason;

	if (!backend || !node)
		return DROP_STALE_OR_UNROUTABLE;
	reason = wireguard_is_missing(node) ? DROP_NO_KEY : relay_fit(skb, relay_mtu(node));
	if (!reason)
		reason = ttl_decrement(skb, context->packet.is6);
	if (!reason && is_container && !(context->source.flags & ENDPOINT_SPANNED))
		reason = relay_masquerade(skb, context, node);
	if (!reason)
		reason = rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
	return reason ? reason : relay_send(skb, context, &backend->tunnel, RELAY_IDENTITY);
}

/* Calls `relay_forward` for a packet of a container. */
static __noinline int relay_forward_own(struct __sk_buff *skb)
{
	struct context *context = context_get();

	return context ? relay_forward(skb, context, /* is_container */ true) : DROP_NO_CONFIGURATION;
}

/*
 * On the backend's host: resolves both ends of a relayed packet. The sender must be a host of the cluster, and a client
 * that is a container must run on that host. Only a backend of a published service takes new connections; a former one
 * keeps those that it has. Returns 0 or a drop reason.
 */
__noinline int relay_accept(void)
{
	struct context *context = context_get();
	const struct ipcache_entry *relay, *client;
	const struct tuple *tuple;
	bool is_local;

	if (!context)
		return DROP_NO_CONFIGURATION;
	tuple = &context->packet.tuple;
	is_local = side_resolve(&tuple->source, &context->source);
	side_resolve(&tuple->destination, &context->destination);
	relay = ipcache_lookup(&context->arrival.sender);
	if (!relay || relay->identity != IDENTITY_REMOTE_NODE)
		return DROP_FOREIGN_SENDER;
	if (is_local || (context->source.ipcache_flags & (IPCACHE_UNROUTABLE | IPCACHE_SERVICE)) ||
	    !is_forwardable(&tuple->source) || bpf_map_lookup_elem(&weir_endpoint, &context->packet.source))
		return DROP_INVALID_SOURCE_IP;
	client = ipcache_lookup(&tuple->source);
	if (client && (client->flags & IPCACHE_REMOTE) && !addr_equal(&client->tunnel, &relay->tunnel))
		return DROP_FOREIGN_SENDER;
	if (!(context->destination.flags & ENDPOINT_SPANNED))
		return DROP_NOT_PUBLISHED;
	context->service.is_unpublished = !relayed_find(tuple);
	context->service.translated = context->service.is_relayed = true;
	context->service.relay = relay->tunnel;
	return 0;
}

/* On the backend's host: delivers a packet with RELAY_IDENTITY. Returns 0 or a drop reason. */
static __always_inline int relay_receive(struct __sk_buff *skb, struct context *context)
{
	const struct packet *packet = &context->packet;
	int reason = relay_accept();

	if (!reason)
		reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	multihome_track(context);
	fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	reason = remap_apply(skb, context);
	/* the relay has decremented the TTL */
	context->delivery.on_link = true;
	return reason ? reason : deliver_local(skb, context);
}

/* On the backend's host: sends an admitted reply to the relay. Returns 0 or a drop reason. */
static __noinline int relay_reply(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct node *node = context ? bpf_map_lookup_elem(&weir_node, &context->service.relay) : 0;
	int reason;

	if (!context || !node)
		return DROP_NO_UPLINK;
	reason = wireguard_is_missing(node) ? DROP_NO_KEY : relay_fit(skb, relay_mtu(node));
	return reason ? reason : relay_send(skb, context, &context->service.relay, context->source.identity);
}

/* On the relay: whether the packet belongs to a connection between a client outside and a backend. */
__noinline int relay_is_open(void)
{
	struct context *context = context_get();
	const struct ct_entry *entry;
	struct ct_key key;

	if (!context)
		return false;
	ct_key_of(&context->packet.tuple, &key);
	entry = bpf_map_lookup_elem(&weir_ct, &key);
	return entry && (entry->flags & CT_SERVICE) &&
	       (entry->expires >= context_tick(context) || is_later_tcp_segment(&context->packet));
}

/* On the relay: sends an admitted reply of a backend to a client outside. Returns 0 or a drop reason. */
static __noinline int relay_return(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct config *config = config_get();
	struct route route = {};
	int reason;

	if (!context || !config)
		return DROP_NO_CONFIGURATION;
	route.input = config->overlay; /* the lookup needs a device that forwards, which those of WireGuard do not */
	if (context->stack.way != WAY_DIRECT)
		return stack_reply(skb, context, /* is_foreign */ false);
	reason = route_find(skb, context, &route, /* growth */ 0);
	if (!reason && !bpf_map_lookup_elem(&weir_uplink, &route.ifindex))
		reason = DROP_NO_UPLINK;
	if (!reason)
		reason = ttl_decrement(skb, context->packet.is6);
	if (!reason)
		reason = frontend_rewrite_source(skb, context);
	if (!reason)
		route_send(context, &route);
	return reason;
}

/*
 * Delivers a packet from another host that is not for the address of a container: a reply to the host's own process, to a
 * masqueraded container, or to a client outside. Returns 0 or a drop reason.
 */
static __always_inline int relay_deliver(struct __sk_buff *skb, struct context *context)
{
	struct nat_entry *nat;
	int reason;

	if (!is_container(&context->source))
		return DROP_STALE_OR_UNROUTABLE;
	if (context->destination.identity != IDENTITY_HOST) {
		/* This is not in `relay_return`, whose large stack frame would add to those of these calls. */
		reason = relay_is_open() ? flow_verdict(/* is_reply */ true) : DROP_STALE_OR_UNROUTABLE;
		if (reason)
			return reason;
		balance_track(context);
		fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
		reason = remap_apply(skb, context);
		return reason ? reason : relay_return(skb);
	}
	nat = nat_find(&context->packet.tuple);
	return nat ? unmasquerade(skb, context, nat) : deliver_host(context);
}
