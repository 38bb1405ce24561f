/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets containers of different hosts reach each other: through a VXLAN tunnel, through WireGuard, or unchanged on a
 * common Ethernet segment. `overlay_send` sends a packet, and `tunnel_deliver` and `native_receive` receive one. A
 * host's own processes use the tunnel, too, to reach containers of other hosts.
 *
 * Policy on the receiving host decides by the sender's identity. VXLAN packets carry it as their VNI (VXLAN network
 * identifier). So that it cannot be forged, the receiver accepts a packet only from the host that owns the source
 * address, and only with the identity that this address has in weir_ipcache, the map of remote addresses.
 *
 * `entry->tunnel` is the address of a container's host, and `node` the path to that host (node.h). "Native" means
 * without a tunnel, and a "mesh host" belongs to another cluster, which is reached only through WireGuard.
 */
#pragma once
#include <linux/errno.h>
#include <linux/if_packet.h>
#include "../connection/multihome.h"
#include "health.h"
#include "node.h"
#include "../packet/mss.h"
#include "../packet/parse.h"
#include "../service/relay.h"
#include "tunnel.h"

#define MTU_MIN6 1280 /* the smallest MTU of a link with IPv6 */

/*
 * Stores the host of a remote container in the connection entry, for the fast path. Call this for each admitted packet.
 * It does nothing unless the packet has updated the entry.
 */
static __always_inline void away_store(const struct context *context, const struct addr *remote)
{
	const struct ipcache_entry *away;
	struct ct_entry *entry;

	if (!context->ct.stamped || context->nat.port)
		return;
	entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);
	away = ipcache_lookup(remote);
	if (!entry || !away || !(away->flags & IPCACHE_REMOTE))
		return;
	entry->node = away->tunnel;
	entry->path |= CT_AWAY | (context->source.network == context->destination.network ? CT_ON_LINK : 0);
}

/* Whether a router must not fragment the packet. */
static __always_inline bool is_unfragmentable(struct __sk_buff *skb, const struct packet *packet)
{
	const struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);

	return packet->is6 || (ip && (ip->frag_off & bpf_htons(IP_DONT_FRAGMENT)));
}

/*
 * Returns 0 if a packet that is too large for the path to a host may travel in fragments of the tunnel, or a drop
 * reason. The MTU of a container with IPv6 cannot be less than 1,280, so its packets up to that size pass (RFC 8200
 * section 5). The VXLAN device does not fragment between IPv6 addresses. Also stores the MTU for an ICMP error.
 */
static __noinline int overlay_check_size(struct __sk_buff *skb, const struct node *node)
{
	const bool can_fragment = addr_is4(&node->address) || (node->flags & NODE_WIREGUARD);
	struct context *context = context_get();
	const struct device *device;

	if (!context)
		return DROP_NO_CONFIGURATION;
	context->outcome.mtu = context->packet.is6 && node->mtu < MTU_MIN6 ? MTU_MIN6 : node->mtu;
	if (!is_unfragmentable(skb, &context->packet))
		return 0;
	device = bpf_map_lookup_elem(&weir_device, &context->frame.ifindex);
	if (!can_fragment || !(context->packet.is6 || (device && !addr_is_none(&device->ip6))))
		return DROP_FRAGMENTATION_NEEDED;
	return packet_length(skb, &context->packet, /* growth */ 0) > MTU_MIN6 ? DROP_FRAGMENTATION_NEEDED : 0;
}

/* Makes TCP use segments that need no fragments, although the container has a larger MTU than the tunnel. */
static __noinline int overlay_clamp(struct __sk_buff *skb, __u32 mtu)
{
	const struct context *context = context_get();

	if (context)
		mss_clamp(skb, &context->packet, mtu);
	return 0;
}

/*
 * Sends a packet of the host's own processes to a container of another host, and sets the context's action. Returns 0 or a
 * drop reason.
 */
static __noinline int tunnel_send_own(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct ipcache_entry *entry;
	const struct packet *packet;
	const struct node *node;
	int action;

	if (!context)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	side_resolve(&packet->source, &context->source);
	side_resolve(&packet->destination, &context->destination);
	/* only the host's own packets get its identity, not those that it forwards */
	if (skb->ingress_ifindex)
		return DROP_HOST_MASQUERADED;
	if (context->source.identity != IDENTITY_HOST)
		return DROP_INVALID_SOURCE_IP;
	entry = ipcache_lookup(&packet->destination);
	if (!entry || !(entry->flags & IPCACHE_REMOTE))
		return DROP_STALE_OR_UNROUTABLE;
	if (is_mesh_host(&entry->tunnel))
		return DROP_NOT_IN_MESH;
	node = bpf_map_lookup_elem(&weir_node, &entry->tunnel);
	if (wireguard_is_missing(node))
		return DROP_NO_KEY;
	fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	if (node && node->mtu < MTU_MIN6)
		overlay_clamp(skb, node->mtu);
	trace_forward(context, TRACE_TO_OVERLAY);
	if (node && (node->flags & NODE_WIREGUARD))
		action = wireguard_send(skb, &entry->tunnel, IDENTITY_REMOTE_NODE);
	else
		action = tunnel_address(skb, &entry->tunnel, IDENTITY_REMOTE_NODE) < 0 ? -1 : TC_ACT_OK;
	if (action < 0)
		return DROP_WRITE_ERROR;
	context->outcome.action = action;
	return 0;
}

/* Whether the packet already has tunnel metadata, as packets of containers have. */
static __always_inline bool tunnel_is_addressed(struct __sk_buff *skb)
{
	struct bpf_tunnel_key key;

	/* The helper returns EINVAL without metadata. Another error means that the metadata has an IPv6 address. */
	return bpf_skb_get_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, 0) != -EINVAL;
}

/*
 * Whether to send a packet through the overlay: to a container of another host, or as a reply to such a host itself.
 * Other packets to a host are masqueraded.
 */
static __always_inline bool is_for_overlay(const struct context *context)
{
	const struct side *destination = &context->destination;

	return (destination->ipcache_flags & IPCACHE_REMOTE) ||
	       (destination->identity == IDENTITY_REMOTE_NODE && context->ct.reply && !context->service.translated &&
		(context->source.flags & ENDPOINT_SPANNED));
}

/*
 * Sends an admitted packet of a container to the host of its destination. The kernel fragments what is too large for the
 * tunnel. Returns 0 or a drop reason.
 */
static __noinline int overlay_send(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct ipcache_entry *entry;
	const struct node *node;
	bool uses_device;
	int reason = 0, action;

	if (!context)
		return DROP_NO_CONFIGURATION;
	entry = ipcache_lookup(&context->packet.destination);
	if (!entry)
		return DROP_NO_UPLINK;
	node = bpf_map_lookup_elem(&weir_node, &entry->tunnel);
	if (wireguard_is_missing(node) || (!node && is_mesh_host(&entry->tunnel)))
		return DROP_NO_KEY;
	/* replies to a host's own requests must arrive on its VXLAN device, which has sent the requests */
	uses_device = !node || !(entry->flags & IPCACHE_REMOTE);
	if (node && packet_length(skb, &context->packet, /* growth */ 0) > node->mtu) {
		reason = overlay_check_size(skb, node);
		if (reason)
			return reason;
		uses_device = true;
	}
	if (node && node->mtu < MTU_MIN6)
		overlay_clamp(skb, node->mtu);
	if (context->source.network != context->destination.network)
		reason = ttl_decrement(skb, context->packet.is6);
	if (!reason && is_balanced_request(context))
		reason = rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
	if (reason)
		return reason;
	trace_forward(context, !uses_device && (node->flags & NODE_NATIVE) ? TRACE_TO_NETWORK : TRACE_TO_OVERLAY);
	away_store(context, &context->packet.destination);
	action = uses_device ? device_send(skb, &entry->tunnel, context->source.identity)
			     : node_send(skb, node, context->source.identity);
	if (action < 0)
		return DROP_WRITE_ERROR;
	context->outcome.action = action;
	return 0;
}

/*
 * Returns the ipcache entry of the packet's source if it is another host or a container there, else NULL. An ICMP error must
 * quote a packet to its sender.
 */
static __always_inline const struct ipcache_entry *remote_source(const struct packet *packet)
{
	const struct ipcache_entry *entry = ipcache_lookup(&packet->source);

	if (!entry || !((entry->flags & IPCACHE_REMOTE) || entry->identity == IDENTITY_REMOTE_NODE) ||
	    bpf_map_lookup_elem(&weir_endpoint, &packet->source) ||
	    (packet->is_error && !addr_equal(&packet->source, &packet->tuple.source)))
		return 0;
	return entry;
}

/* Whether an address belongs to the host with the tunnel address `host`. A host may have several addresses. */
static __always_inline bool is_address_of(const struct addr *address, const struct addr *host)
{
	const struct ipcache_entry *entry;

	if (addr_equal(address, host))
		return true;
	entry = ipcache_lookup(address);
	return entry && entry->identity == IDENTITY_REMOTE_NODE && addr_equal(&entry->tunnel, host);
}

/*
 * Resolves the source of a packet from the tunnel. Rejects one whose sender does not own the source address, or sends
 * an identity that the address does not have. Returns 0 or a drop reason.
 */
static __always_inline int tunnel_source(struct context *context)
{
	const struct ipcache_entry *entry = remote_source(&context->packet);

	if (!entry || !is_address_of(&context->arrival.sender, &entry->tunnel))
		return DROP_FOREIGN_SENDER;
	if ((entry->announced ? entry->announced : entry->identity) != context->arrival.identity)
		return DROP_INVALID_IDENTITY;
	side_of_ipcache(&context->packet.source, &context->source);
	return 0;
}

/*
 * Resolves the source of a packet that arrived without a tunnel. Rejects one whose sender does not own the source
 * address. Returns 0 or a drop reason.
 */
static __noinline int native_source(struct __sk_buff *skb)
{
	const struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	struct context *context = context_get();
	const struct ipcache_entry *entry;
	const struct node *node;

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (encryption_is_required())
		return DROP_UNENCRYPTED;
	entry = remote_source(&context->packet);
	if (entry && is_mesh_host(&entry->tunnel))
		return DROP_UNENCRYPTED;
	if (!entry || !eth || !node_has_sent(eth, &entry->tunnel))
		return DROP_FOREIGN_SENDER;
	node = bpf_map_lookup_elem(&weir_node, &entry->tunnel);
	if (!node || node->ifindex != skb->ifindex)
		return DROP_FOREIGN_SENDER;
	side_of_ipcache(&context->packet.source, &context->source);
	return 0;
}

/*
 * Whether a container sends to the tunnel of another host. After masquerading, the packet would have this host's
 * address, and the other host would accept it as tunnel traffic. If a container sent a copy of a WireGuard packet
 * before the original arrived, WireGuard would switch to the container's masquerade port as this host's endpoint.
 */
static __always_inline bool tunnel_is_forged(const struct packet *packet)
{
	const __be16 port = packet->tuple.destination_port;

	return packet->protocol == IPPROTO_UDP && (port == bpf_htons(TUNNEL_PORT) || is_wireguard_port(port)) &&
	       is_other_host(&packet->destination);
}

/* Whether a packet from an uplink, without a tunnel, is from a container of another host to one of this host. */
static __always_inline bool is_native(const struct packet *packet)
{
	const struct config *config = config_get();
	const struct ipcache_entry *entry;

	if (!config || !config->overlay || !bpf_map_lookup_elem(&weir_endpoint, &packet->destination))
		return false;
	entry = ipcache_lookup(&packet->source);
	return entry && (entry->flags & IPCACHE_REMOTE);
}

/* Delivers a packet from another host or a container there, whose source is resolved. Returns 0 or a drop reason. */
static __always_inline int overlay_deliver(struct __sk_buff *skb, struct context *context)
{
	const struct packet *packet = &context->packet;
	const struct endpoint *endpoint = side_resolve(&packet->destination, &context->destination);
	int reason;

	if (is_outside_mesh(&context->source, &context->destination))
		return DROP_NOT_IN_MESH;
	if (context->destination.identity == IDENTITY_HOST)
		fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	if (!endpoint)
		return relay_deliver(skb, context);
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	away_store(context, &packet->source);
	balance_track(context);
	multihome_track(context);
	fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	reason = remap_apply(skb, context);
	/* A reply from a service's backend gets the service's address as its source. */
	if (!reason && context->service.translated && context->ct.reply)
		reason = frontend_rewrite_source(skb, context);
	/* the sender's host has decremented the TTL */
	context->delivery.on_link = true;
	return reason ? reason : deliver_local(skb, context);
}

/*
 * Delivers a packet from the tunnel, whose sender and identity are in `context->arrival`. Returns 0 or a drop reason.
 */
static __noinline int tunnel_deliver(struct __sk_buff *skb)
{
	struct context *context = context_get();
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (context->arrival.identity == IDENTITY_HEALTH && health_is_probe(skb))
		return health_receive(skb);
	reason = parse(skb);
	if (!reason && context->arrival.identity == RELAY_IDENTITY)
		return relay_receive(skb, context);
	if (!reason)
		reason = tunnel_source(context);
	return reason ? reason : overlay_deliver(skb, context);
}

/* Reads sender and identity of a packet from the VXLAN device. Not inlined, so that the key is not on the stack later. */
static __noinline void device_arrival_read(struct __sk_buff *skb, struct arrival *arrival)
{
	struct bpf_tunnel_key key = {};

	arrival->sender = (struct addr){};
	if (!bpf_skb_get_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, 0))
		arrival->sender = addr_from4(bpf_htonl(key.remote_ipv4));
	else if (!bpf_skb_get_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, BPF_F_TUNINFO_IPV6))
		__builtin_memcpy(&arrival->sender, key.remote_ipv6, sizeof(arrival->sender));
	arrival->identity = key.tunnel_id;
}

/* Delivers a packet that has passed the VXLAN device. Returns 0 or a drop reason. */
static __always_inline int device_receive(struct __sk_buff *skb, struct context *context)
{
	/* the frame has another MAC address than the device; before Linux 6.15, containers ignore such packets */
	if (skb->pkt_type != PACKET_HOST)
		bpf_skb_change_type(skb, PACKET_HOST);
	/*
	 * This packet is not from the network: `wireguard_receive` has admitted it and redirected it here for the host.
	 */
	if (skb->mark == WIREGUARD_ADMITTED && !tunnel_is_addressed(skb)) {
		skb->mark = 0;
		context->outcome.action = TC_ACT_OK;
		return 0;
	}
	device_arrival_read(skb, &context->arrival);
	if (encryption_is_required() || is_mesh_host(&context->arrival.sender)) {
		parse(skb); /* for the event */
		return DROP_UNENCRYPTED;
	}
	return tunnel_deliver(skb);
}

/* Delivers a packet that arrived without a tunnel. Returns 0 or a drop reason. */
static __noinline int native_receive(struct __sk_buff *skb)
{
	struct context *context = context_get();
	int reason = native_source(skb);

	if (!context)
		return DROP_NO_CONFIGURATION;
	return reason ? reason : overlay_deliver(skb, context);
}
