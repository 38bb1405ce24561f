/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * By default, traffic between containers and other machines passes the host's network stack, so that the host's routes,
 * firewall and IPsec policies apply to it. netfilter translates its addresses, by the rules in weir's nftables tables
 * (network/datapath/stack). This file hands packets that policy has allowed to the stack, and defines the tags by which
 * the tables report back to the BPF programs.
 *
 * The alternative is "direct host routing", in which the programs forward and translate packets themselves (deliver.h).
 * Even then, an IPv4 packet that needs fragmenting passes the stack.
 */
#pragma once
#include "../connection/nat.h"
#include "../connection/source.h"
#include "../packet/fragment.h"

/*
 * Tags that weir's nftables tables write into a packet's priority, after all rules of the host have run (tags.ts). The
 * programs cannot see what netfilter has decided, so a tag tells them.
 */
enum stack_tag {
	STACK_PUBLISHED = 0x77000001, /* forwarded to a published port, or expected by a helper of netfilter */
	STACK_INPUT = 0x77000002,     /* see input.h */
	STACK_RESET = 0x77000005,     /* see stray-reset.h */
	STACK_ACCEPTED = 0x77000006,  /* see input_return */
	STACK_HIDDEN = 0x77000007,    /* only between two chains (network/datapath/stack/tables.ts) */
	STACK_OUTPUT = 0x77000008,    /* see output.h */
	STACK_WANTED = 0x77000009,    /* forwarded to a container, and accepted by the host's own rules */
	STACK_UNWANTED = 0x77000010,  /* accepted only by a rule for all of weir's devices; users write it as 7700:10 */
	STACK_MARKED = 0x77000011,    /* only between two chains (network/datapath/stack/tags.ts) */
	STACK_DESKTOP = 0x77000012,   /* from the localhost of Windows (network/datapath/stack/desktop-rules.ts) */
	STACK_FOR_NEIGHBOURS = 0x77000013, /* the programs write these two (`group_tag` in bridge/link.h) */
	STACK_FOR_HOST_TOO = 0x77000014,
};

/* Whether a priority is a tag. A forwarded packet has none if a flowtable has sent it, or the tables are missing. */
static __always_inline bool is_stack_tag(__u32 priority)
{
	return priority >> 8 == STACK_PUBLISHED >> 8;
}

/* A bit of the mark that means the same as STACK_UNWANTED. It counts only where the tables are missing. */
#define STACK_UNWANTED_MARK 0x40000000

#define LOOPBACK_IFINDEX 1

/* Passes a packet for an address of the host to its stack. Returns 0. */
static __always_inline int deliver_host(struct context *context)
{
	trace_forward(context, TRACE_TO_STACK);
	context->outcome.action = TC_ACT_OK;
	return 0;
}

/*
 * Passes a packet to the host's stack, which forwards it to the world. `is_foreign` means that the route to the
 * packet's source does not lead to the device on which it arrived. Linux's rp_filter drops such packets on devices
 * without an address, so they enter through weir0. Returns 0 or a drop reason.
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

/*
 * Whether a container may open connections to an address behind a device. A bridge of the host qualifies only if
 * weir_source has a source address for the peer. Docker's bridges have none.
 */
static __always_inline bool is_exit(const struct context *context, __u32 ifindex, const struct addr *peer)
{
	const struct uplink *uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);

	if (!uplink)
		return !(context->config.flags & CONFIG_NAMED_UPLINKS);
	return !uplink_is_bridge(uplink) || source_find(ifindex, peer);
}

/*
 * Whether an IPv4 packet must pass the stack despite direct host routing: it needs fragmenting, or the stack got the
 * first fragment of its datagram.
 */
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

/*
 * Whether the stack routes a translated IPv4 packet to this device. It may not, because a routing rule that names the
 * container's address no longer matches after masquerading.
 */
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

/*
 * Restores the frontend of a connection for an ICMP error that the host sends about a reply to the client, so that the
 * error matches the connection's entry.
 */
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
		/* It may be a connection that netfilter has translated and whose source port was remapped (remap.h). */
		context->service.translated = true;
		context->service.translated = remap_search(/* is_new */ false);
		return 0;
	}
	context->service.translated = true;
	context->service.frontend = entry->frontend;
	context->service.frontend_port = entry->frontend_port;
	context->service.is_virtual = entry->is_virtual;
	context->service.backend = entry->backend;
	return 0;
}
