/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Hands admitted packets to the host's stack. It forwards them by its own routes, firewall and IPsec policies, and
 * netfilter translates them from weir's tables (network/datapath/stack).
 */
#pragma once
#include "../connection/nat.h"
#include "../connection/source.h"
#include "../packet/fragment.h"

/* What weir's tables say about a packet, in its priority: the host's rules use the mark. */
enum stack_tag {
	STACK_PUBLISHED = 0x77000001, /* forwarded to a published port, or expected by a helper of netfilter */
	STACK_INPUT = 0x77000002,     /* see input.h */
	STACK_RESET = 0x77000005,     /* see stray-reset.h */
	STACK_ACCEPTED = 0x77000006,  /* see input_return */
	STACK_HIDDEN = 0x77000007,    /* only between two chains (network/datapath/stack/tables.ts) */
	STACK_OUTPUT = 0x77000008,    /* see output.h */
};

/* In the mark: only weir's own rule in the host's firewall has accepted the packet. */
#define STACK_UNWANTED 0x40000000

#define LOOPBACK_IFINDEX 1

static __always_inline int deliver_host(struct context *context)
{
	trace_forward(context, TRACE_TO_STACK);
	context->outcome.action = TC_ACT_OK;
	return 0;
}

/*
 * Leaves a packet to the stack, which forwards it to the world. `is_foreign`: no route to its source leads to its device.
 * Linux's rp_filter drops those on devices without an address, so they enter by weir0. Returns 0 or a drop reason.
 */
static __always_inline int deliver_forward(struct __sk_buff *skb, struct context *context, bool is_foreign)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);
	const struct config *config = config_get();

	if (!eth || !config)
		return DROP_INVALID;
	trace_forward(context, TRACE_TO_NETWORK);
	context->outcome.action = TC_ACT_OK;
	if (!is_foreign || context->packet.is6)
		return 0;
	mac_copy(eth->h_dest, config->host_mac);
	context->outcome.action = bpf_redirect(config->host, BPF_F_INGRESS);
	return 0;
}

/* Whether a container may open connections to an address behind a device. Docker's bridges have no source address. */
static __always_inline bool is_exit(const struct context *context, __u32 ifindex, const struct addr *peer)
{
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);

	if (!uplink)
		return !(context->config.flags & CONFIG_NAMED_UPLINKS);
	return !uplink_is_bridge(uplink) || source_find(ifindex, peer);
}

/* On the direct way: whether the stack has to fragment an IPv4 packet, or has got its first fragment. */
static __noinline bool stack_fragments(struct __sk_buff *skb, bool is_too_large)
{
	const struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	const struct context *context = context_get();
	struct fragment_entry *entry;
	struct fragment_key key;

	if (!context || !ip || context->packet.is6 || (ip->frag_off & bpf_htons(IP_DONT_FRAGMENT)))
		return false;
	if (!context->packet.fragment)
		return is_too_large;
	/* netfilter waits for all fragments, also for a last one that would fit */
	key = fragment_key_of(&context->packet);
	key.destination = addr_from4(ip->daddr);
	entry = bpf_map_lookup_elem(&weir_fragment, &key);
	if (entry && is_too_large)
		entry->by_stack = true;
	return entry && entry->by_stack;
}

/* Whether the stack routes a translated IPv4 packet to this device. A routing rule may name only the container's address. */
static __noinline bool stack_routes_to(struct __sk_buff *skb, __u32 ifindex)
{
	const struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	struct bpf_fib_lookup fib = { .family = FAMILY_IPV4, .ifindex = skb->ifindex, .tot_len = 1 };

	if (!ip)
		return false;
	fib.ipv4_src = ip->saddr;
	fib.ipv4_dst = ip->daddr;
	bpf_fib_lookup(skb, &fib, sizeof(fib), 0);
	return fib.ifindex == ifindex;
}

/* Gives the host's error about a reply to a client the frontend of the client's connection. */
__noinline int stack_recall(void)
{
	struct context *context = context_get();
	const struct ct_entry *entry;
	struct ct_key key;

	if (!context || leg_is_upstream(context))
		return 0;
	ct_key_of(&context->packet.tuple, &key);
	entry = bpf_map_lookup_elem(&weir_ct, &key);
	if (!entry || !(entry->flags & CT_SERVICE) || entry->is_relayed || entry->client_port) {
		/* a client of netfilter, if another connection had its port */
		context->service.translated = true;
		context->service.translated = remap_search(false);
		return 0;
	}
	context->service.translated = true;
	context->service.frontend = entry->frontend;
	context->service.frontend_port = entry->frontend_port;
	context->service.is_virtual = entry->is_virtual;
	context->service.backend = entry->backend;
	return 0;
}
