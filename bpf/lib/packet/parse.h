/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The first step for a packet that needs a full decision: parses a frame of either IP version, and rejects other
 * protocols. The result is `context->packet` (packet.h) in the per-CPU state of the current packet, from which policy
 * and connection tracking take its addresses and ports.
 */
#pragma once
#include "parse4.h"
#include "parse6.h"

/* Returns 0 or a drop reason. The context is filled as far as the frame could be parsed. */
static __always_inline int parse(struct __sk_buff *skb)
{
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return parse4(skb);
	return skb->protocol == bpf_htons(ETH_P_IPV6) ? parse6(skb) : DROP_UNSUPPORTED_L3;
}
