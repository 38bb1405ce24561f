/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Handles packets from outside, which arrive on an uplink: a network interface, a tunnel or a bridge of the host. Most
 * are not for weir, and must reach the host's network stack untouched. `uplink_receive`, the entry point, picks those
 * that the programs deliver to a container themselves:
 * - Always: packets from containers of other hosts.
 * - With direct host routing (`host-routing: direct`, WAY_DIRECT), which bypasses netfilter: replies to masqueraded
 *   connections, and packets for published ports or for containers that are not masqueraded.
 *
 * This host "relays" the packet if its backend is on another host.
 */
#pragma once
#include <linux/if_packet.h>
#include "service/family.h"
#include "connection/multihome.h"
#include "overlay/overlay.h"
#include "packet/parse.h"
#include "service/relay.h"
#include "overlay/tunnel-port.h"

/*
 * Rejects spoofed sources in packets from uplinks and from the host's stack. Packets of this host's containers never
 * arrive there, so a container's address is spoofed, and so is a cluster address that no container has. Returns 0 or
 * a drop reason.
 */
static __always_inline int external_source_check(struct context *context)
{
	const struct packet *packet = &context->packet;

	if (side_resolve(&packet->tuple.source, &context->source) ||
	    (context->source.ipcache_flags & (IPCACHE_UNROUTABLE | IPCACHE_REMOTE)))
		return DROP_INVALID_SOURCE_IP;
	if (packet->is_error && bpf_map_lookup_elem(&weir_endpoint, &packet->source))
		return DROP_INVALID_SOURCE_IP;
	return 0;
}

/* Delivers a reply from outside to a masqueraded connection. Returns 0 or a drop reason. */
static __always_inline int receive_reply(struct __sk_buff *skb, struct context *context, struct nat_entry *nat)
{
	const int reason = external_source_check(context);

	return reason ? reason : unmasquerade(skb, context, nat);
}

#define VLAN_ID 0xfff

/*
 * Delivers a packet from outside to a published port or to a container that is not masqueraded. Returns 0 or a drop
 * reason.
 */
static __always_inline int receive_request(struct __sk_buff *skb, struct context *context)
{
	struct packet *packet = &context->packet;
	const struct endpoint *endpoint;
	int reason = external_source_check(context);

	/* the host's own packets never arrive on an uplink */
	if (reason || context->source.identity == IDENTITY_HOST)
		return DROP_INVALID_SOURCE_IP;
	endpoint = side_resolve(&packet->destination, &context->destination);
	if (!endpoint && (!needs_relay(context) || !is_forwardable(&packet->tuple.source)))
		return DROP_STALE_OR_UNROUTABLE;
	if (is_beside_tunnel(context))
		return DROP_INVALID_SOURCE_IP;
	if (context->service.translated && addr_is_link_local6(&packet->source))
		context->delivery.link = context->frame.input;
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	if (!context->service.translated) {
		fragment_store(packet, &packet->destination, packet->tuple.destination_port);
		reason = remap_apply(skb, context);
		return reason ? reason : deliver_local(skb, context);
	}
	balance_track(context);
	multihome_track(context);
	fragment_store(packet, &context->service.frontend, context->service.frontend_port);
	reason = remap_apply(skb, context);
	if (reason)
		return reason;
	if (needs_relay(context))
		return relay_forward(skb, context, /* is_container */ false);
	if (context->ct.reply &&
	    context->service.backend) /* the backend is outside, and the container is not masqueraded */
		reason = frontend_rewrite_source(skb, context);
	else if (becomes_ipv4(packet))
		reason = family_to_ipv4(skb);
	else if (context->delivery.link)
		reason = link_masquerade(skb);
	else
		reason = rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
	return reason ? reason : deliver_local(skb, context);
}

/*
 * Whether a packet to a published port opens a connection with direct host routing, or belongs to one. Other packets
 * may belong to a connection of the host that has the same port as its source, such as one of a container on another
 * Docker network.
 */
static __always_inline bool is_for_frontend(struct context *context)
{
	const struct packet *packet = &context->packet;
	const bool may_open = !packet->is_error && !is_later_tcp_segment(packet);
	const struct ct_entry *entry = may_open && packet->protocol == IPPROTO_TCP ? 0 : connection_find(context);

	if (entry && (!may_open || entry->expires >= context_tick(context)))
		return entry->way == WAY_DIRECT;
	return may_open && context->stack.way == WAY_DIRECT;
}

/*
 * Whether a packet from outside is for a published port of the host or for a container that is not masqueraded. Floating
 * addresses are left to netfilter.
 */
static __always_inline bool is_for_container(struct __sk_buff *skb, struct context *context)
{
	if (frontend_resolve(context, /* is_virtual */ false)) {
		/* link-local packets are not forwarded, so one with the device's MAC is for the host */
		const struct addr *frontend = &context->service.frontend;
		bool is_local =
			addr_is_link_local6(frontend) ? skb->pkt_type == PACKET_HOST : is_ordinary_host(frontend);

		if (is_local && is_for_frontend(context))
			return true;
		frontend_undo(context);
	}
	return context->stack.way == WAY_DIRECT && is_for_routed();
}

/*
 * Whether packets on uplinks are all for the stack. That is so if no connection uses direct host routing any more
 * (CONFIG_HANDED_OVER), and the host has no tunnel to other hosts.
 */
static __always_inline bool uplink_is_idle(void)
{
	const struct config *config = config_get();

	return !config || ((config->flags & CONFIG_HANDED_OVER) && !config->overlay);
}

/*
 * Handles packets that arrive on a device of the host: those of other hosts' containers, and, with direct host routing,
 * replies to masqueraded connections and packets for published ports or containers. All other packets are left to the
 * host and to other tc programs: TC_ACT_OK would skip those programs, so this returns TC_ACT_UNSPEC.
 */
static __always_inline int uplink_receive(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	struct nat_entry *nat;
	int reason;

	if (context && tunnel_is_misused(skb)) {
		parse(skb); /* for the event */
		return drop(skb, DIRECTION_INGRESS, DROP_FOREIGN_SENDER);
	}
	/* VLAN 0 stands for a priority without a VLAN */
	if (!context || (skb->vlan_present && skb->vlan_tci & VLAN_ID) || parse(skb))
		return TC_ACT_UNSPEC;
	if (is_native(&context->packet))
		reason = native_receive(skb);
	else if (context->config.flags & CONFIG_HANDED_OVER)
		return TC_ACT_UNSPEC;
	else if (!portless_is_reserved(&context->packet.tuple) && (nat = nat_find(&context->packet.tuple)))
		reason = receive_reply(skb, context, nat);
	else if (is_for_container(skb, context))
		reason = receive_request(skb, context);
	else
		return TC_ACT_UNSPEC;
	return reason ? drop(skb, context->outcome.direction, reason) : context->outcome.action;
}

/*
 * Adds an Ethernet header to a packet from a tunnel, because the other functions and the containers expect one. The
 * host's stack ignores it. During a map migration two programs may run on the device. Only the first one adds the
 * header: an IP packet never begins with a zero byte.
 */
static __always_inline int ethernet_header_add(struct __sk_buff *skb)
{
	__be16 protocol = skb->protocol;
	__u8 first = 0;

	if (bpf_skb_load_bytes(skb, 0, &first, sizeof(first)) < 0)
		return -1;
	if (!first)
		return 0;
	if (bpf_skb_change_head(skb, ETH_HLEN, 0) < 0)
		return -1;
	return bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_proto), &protocol, sizeof(protocol), 0);
}
