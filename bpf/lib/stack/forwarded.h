/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Applies policy to packets that reach a container through the host's network stack: from a process of the host, or
 * forwarded from outside, as for a published port. They arrive at the program `to_container`, or at `to_overlay` if the
 * container is on another host; this host then forwards ("relays") them through the tunnel.
 *
 * netfilter has already translated these packets, and the programs cannot see its connections. But policy must know
 * whether the client has used a published port, and whether the host's own firewall has accepted the packet. So weir's
 * nftables tables pass that as a "tag" in `skb->priority` (enum stack_tag in handover.h), for example STACK_PUBLISHED
 * for a client of a published port.
 */
#pragma once
#include "../uplink.h"

/* Whether this is an error or a reset: what the host sends on behalf of one end of a connection that it forwards. */
static __always_inline bool is_refusal(const struct packet *packet)
{
	return packet->is_error || (packet->tcp_flags & TCP_FLAG_RST_BIT);
}

/*
 * Whether the host has received the packet from a container of weir. weir delivers packets between containers without
 * the stack, so a rule of the host must have changed this one's destination.
 */
static __always_inline bool is_from_container(const struct __sk_buff *skb)
{
	const __u32 input = skb->ingress_ifindex;

	return bpf_map_lookup_elem(&weir_device, &input);
}

/*
 * Marks the flow as one to a published port that netfilter has translated. The frontend stays empty, because only
 * netfilter knows it.
 */
static __always_inline void published_accept(struct context *context)
{
	context->service.translated = true;
	context->stack.way = WAY_NETFILTER;
}

/*
 * Whether a client's packet continues a connection that netfilter has led to a published port. A flowtable of the host
 * translates such packets and sends them on before any chain runs, so they have no tag. Only the first packets, which
 * did have one, can create the entry, and policy still decides on each packet.
 */
__noinline int published_is_open(void)
{
	struct context *context = context_get();
	const struct ct_entry *entry;
	bool is_open;

	if (!context || context->packet.is_error || (context->packet.tcp_flags & TCP_FLAG_SYN_BIT))
		return false;
	context->service.translated = true;
	entry = connection_find(context);
	is_open = entry && entry->way != WAY_INPUT && !ct_is_from_responder(entry, context) &&
		  ct_frontend_matches(entry, context) &&
		  (entry->expires >= context_tick(context) || is_later_tcp_segment(&context->packet));
	context->service.translated = false;
	return is_open;
}

/* Whether a forwarded packet with this priority is from a client of a published port. */
static __always_inline bool is_published(__u32 priority)
{
	return priority == STACK_PUBLISHED || (!is_stack_tag(priority) && published_is_open());
}

/*
 * Whether a forwarded packet lacks the proof that the host's own firewall rules have accepted it. Such a packet opens a
 * connection only to a container whose address other machines may use (`is_for_routed`). A packet without a tag has not
 * passed weir's nftables tables, and only direct host routing works without these.
 */
static __always_inline bool is_unwanted(const struct context *context, __u32 priority, __u32 mark)
{
	if (priority == STACK_WANTED)
		return false;
	return (context->config.flags & CONFIG_HOST_STACK) || priority == STACK_UNWANTED ||
	       (mark & STACK_UNWANTED_MARK);
}

/*
 * Decides on a packet for a container of this host, whose ends are resolved. `input` is the device from which the host
 * forwards it, or 0. Returns 0 or a drop reason.
 */
__noinline int host_admit(__u32 input, __u32 priority, __u32 mark)
{
	struct context *context = context_get();
	bool is_host, is_beside;
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	is_host = context->source.identity == IDENTITY_HOST;
	if (!input) {
		if (!is_host && context->packet.is_error)
			stack_recall();
	} else {
		context->frame.input = input;
		if (is_published(priority))
			published_accept(context);
		else if (is_unwanted(context, priority, mark))
			context->stack.is_unwanted = true;
		/* sent by a container on another Docker network, or by a machine behind this host */
		context->stack.host_masqueraded = is_host;
	}
	/* Outside the tunnel, another host may only use published ports and reply to masqueraded connections. */
	is_beside = is_beside_tunnel(context);
	reason = flow_verdict(is_beside);
	return is_beside && reason == DROP_NO_CONNECTION && !context->packet.is_error ? DROP_INVALID_SOURCE_IP : reason;
}

/*
 * Whether a packet to the tunnel is from a client of a published port, or is the host's error or reset on behalf of
 * such a client.
 */
static __always_inline bool is_for_relay(struct __sk_buff *skb, const struct context *context)
{
	return skb->ingress_ifindex ? is_published(skb->priority) : is_refusal(&context->packet) && relay_is_open();
}

/*
 * Sends a packet for which `is_for_relay` is true to the host of the backend that netfilter has chosen. Returns 0 or a
 * drop reason.
 */
static __always_inline int forwarded_relay(struct __sk_buff *skb, struct context *context)
{
	const struct ipcache_entry *backend = ipcache_lookup(&context->packet.destination);
	const struct node *node = backend ? bpf_map_lookup_elem(&weir_node, &backend->tunnel) : 0;
	int reason = external_source_check(context);

	if (reason || context->source.identity == IDENTITY_HOST || !is_forwardable(&context->packet.tuple.source))
		return DROP_INVALID_SOURCE_IP;
	side_resolve(&context->packet.destination, &context->destination);
	if (!backend || !node || !(context->destination.ipcache_flags & IPCACHE_REMOTE))
		return DROP_STALE_OR_UNROUTABLE;
	published_accept(context);
	reason = flow_verdict(/* is_reply */ false);
	if (reason)
		return reason;
	fragment_store(&context->packet, &context->packet.destination, context->packet.tuple.destination_port);
	reason = remap_apply(skb, context);
	if (!reason)
		reason = relay_fit(skb, relay_mtu(node));
	return reason ? reason : relay_send(skb, context, &backend->tunnel, RELAY_IDENTITY);
}
