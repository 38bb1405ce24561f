/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Keeps TCP segments small enough for a tunnel between hosts whose MTU is less than that of the client or the server.
 * The programs lower the maximum segment size (MSS) that the handshake announces (RFC 9293 section 3.7.1), so that the
 * segments need no fragmentation. This is known as MSS clamping.
 */
#pragma once
#include "packet.h"

#define TCP_OPTION_MSS bpf_htons(0x0204) /* kind and length */

/* Lowers the size in a SYN or SYN-ACK, so that segments fit into `mtu`. Only the first option is checked. */
static __always_inline void mss_clamp(struct __sk_buff *skb, const struct packet *packet, __u32 mtu)
{
	const __u32 at = packet->l4 + sizeof(struct tcphdr);
	const __be16 limit = bpf_htons(mtu - (at - L3_OFFSET));
	__be16 option[2] = {};

	if (!(packet->tcp_flags & TCP_FLAG_SYN_BIT) || packet->fragment || packet->l4_length <= sizeof(struct tcphdr) ||
	    bpf_skb_load_bytes(skb, at, option, sizeof(option)) < 0 || option[0] != TCP_OPTION_MSS ||
	    bpf_ntohs(option[1]) <= bpf_ntohs(limit))
		return;
	if (!bpf_l4_csum_replace(skb, packet->l4 + offsetof(struct tcphdr, check), option[1], limit, sizeof(limit)))
		bpf_skb_store_bytes(skb, at + sizeof(option[0]), &limit, sizeof(limit), 0);
}
