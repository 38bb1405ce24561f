/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The cheapest way to enforce `weir block`, with which a user lists source addresses that must not reach the host. This
 * program runs in the network driver (XDP), so it drops a packet before the kernel's network stack spends time on it.
 *
 * It handles only the simple case: a source on a list that drops all packets. The tc programs of block.bpf.c, whose
 * maps it shares, handle the rest: VLAN frames, lists that drop only some packets, and clients whose packets another
 * host forwards inside weir's tunnel (lib/service/relay.h).
 */
#include <linux/if_ether.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include "lib/block.h"

char _license[] SEC("license") = "Dual BSD/GPL";

SEC("xdp")
int block_xdp(struct xdp_md *frame)
{
	const void *start = (void *)(long)frame->data, *end = (void *)(long)frame->data_end;
	const struct ethhdr *eth = start;
	const struct iphdr *ip4 = start + ETH_HLEN;
	const struct ipv6hdr *ip6 = start + ETH_HLEN;
	const __be16 *ports4 = (const void *)(ip4 + 1), *ports6 = (const void *)(ip6 + 1);
	struct addr source;

	/* The verifier requires this check. `ports4 + 2` is the end of the source and destination port. */
	if ((const void *)(ports4 + 2) > end)
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		if (ip4->protocol == IPPROTO_UDP && block_is_dhcp(false, ports4))
			return XDP_PASS;
		source = addr_from4(ip4->saddr);
	} else {
		if (eth->h_proto != bpf_htons(ETH_P_IPV6) || (const void *)(ports6 + 2) > end ||
		    (ip6->nexthdr == IPPROTO_UDP && block_is_dhcp(true, ports6)))
			return XDP_PASS;
		source = addr_from6(&ip6->saddr);
	}
	if (!block_has_source(&source))
		return XDP_PASS;
	block_count(end - start);
	return XDP_DROP;
}
