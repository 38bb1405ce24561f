/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Drops packets of blocked sources in the driver, with the maps of block.bpf.c. Tagged frames are left to that program. */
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
	struct addr source;

	if ((const void *)(ip4 + 1) > end)
		return XDP_PASS;
	if (eth->h_proto == bpf_htons(ETH_P_IP))
		source = addr_from4(ip4->saddr);
	else if (eth->h_proto == bpf_htons(ETH_P_IPV6) && (const void *)(ip6 + 1) <= end)
		source = addr_from6(&ip6->saddr);
	else
		return XDP_PASS;
	return block_drops(source, end - start) ? XDP_DROP : XDP_PASS;
}
