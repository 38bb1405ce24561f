/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Drops packets of blocked sources, before the programs of the datapath see them. Only hosts with a block list load it. */
#include <linux/if_ether.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>
#include "lib/block.h"

char _license[] SEC("license") = "Dual BSD/GPL";

#define VLAN_ID 0xfff
/* More than a link-layer header and an IP header. */
#define HEADERS 128

/* Reads from the IP header, whichever header is in front of it. The helper reads only the linear part of a packet. */
static __always_inline bool header_read(struct __sk_buff *skb, __u32 offset, void *to, __u32 size)
{
	if (!bpf_skb_load_bytes_relative(skb, offset, to, size, BPF_HDR_START_NET))
		return true;
	bpf_skb_pull_data(skb, skb->len < HEADERS ? skb->len : HEADERS);
	return !bpf_skb_load_bytes_relative(skb, offset, to, size, BPF_HDR_START_NET);
}

static __always_inline int block_packet(struct __sk_buff *skb)
{
	struct addr source = addr_from4(0);
	bool has_source = false;

	if (skb->protocol == bpf_htons(ETH_P_IP))
		has_source = header_read(skb, offsetof(struct iphdr, saddr), &source.word[3], 4);
	else if (skb->protocol == bpf_htons(ETH_P_IPV6))
		has_source = header_read(skb, offsetof(struct ipv6hdr, saddr), &source, sizeof(source));
	return has_source && block_drops(source, skb->len) ? TC_ACT_SHOT : TC_ACT_UNSPEC;
}

/* Ingress of a device to the outside. A frame of a VLAN is checked on the VLAN's device; VLAN 0 has none. */
SEC("tc")
int block_tc(struct __sk_buff *skb)
{
	return skb->vlan_present && skb->vlan_tci & VLAN_ID ? TC_ACT_UNSPEC : block_packet(skb);
}

/* Takes its place until the agent starts. It is attached before the devices of VLANs exist, so it checks their frames. */
SEC("tc")
int block_boot(struct __sk_buff *skb)
{
	return block_packet(skb);
}
