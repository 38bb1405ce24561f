/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The fast path (connection/fast.h) at the ports of Docker's bridges. A packet of a current connection passes with one
 * lookup, and is not changed.
 */
#pragma once
#include "../connection/fast.h"
#include "maps.h"

/* Finds the packet's connection. Returns false if it needs the slow path, as all with L7 rules do. */
static __always_inline bool bridged_find(struct __sk_buff *skb, struct fast *fast)
{
	if (!fast_parse(skb, fast))
		return false;
	fast->tuple.scope = SCOPE_BRIDGE;
	return fast_find(fast, /* upstream */ false) && !(fast->entry->egress_set | fast->entry->ingress_set);
}

/* Whether a container's packet may enter the bridge. False means that the slow path must decide. */
static __noinline bool bridged_fast_send(struct __sk_buff *skb)
{
	const struct ethhdr *eth;
	struct fast fast;

	if (!bridged_find(skb, &fast) || fast.from->ifindex != skb->ifindex)
		return false;
	eth = HEADER_AT(skb, 0, struct ethhdr);
	if (!eth || !mac_equal(eth->h_source, fast.from->mac) || (eth->h_dest[0] & 1))
		return false;
	if (fast_changes(&fast) && !fast_advance(skb, &fast))
		return false;
	if (fast.to->ifindex)
		metric_count(/* reason */ 0, DIRECTION_EGRESS, skb->len);
	else if (fast_hand_over(skb, &fast) == FAST_MISS)
		return false;
	fast_count(&fast, skb->len);
	skb->tc_index = ORIGIN_OWN;
	return true;
}

/* Whether a packet may leave the bridge for its container. False means that the slow path must decide. */
static __noinline bool bridged_fast_receive(struct __sk_buff *skb)
{
	const __u32 origin = skb->tc_index;
	struct fast fast;

	if (!bridged_find(skb, &fast) || fast.to->ifindex != skb->ifindex)
		return false;
	/* The sender's port has updated the entry, and has counted the packet. */
	if (fast.from->ifindex)
		return origin == ORIGIN_OWN;
	if (origin_is_foreign(origin) || fast_changes(&fast))
		return false;
	fast_count(&fast, skb->len);
	metric_count(/* reason */ 0, DIRECTION_INGRESS, skb->len);
	return true;
}
