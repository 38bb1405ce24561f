/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Enforces `weir block`, with which a user lists source addresses that must reach neither the host nor its containers.
 * These tc programs drop such packets before the datapath sees them. Only hosts with a block list load them.
 *
 * Two cases need more than a lookup of the source address:
 * - A "relayed" client has connected to a published port of another host, which forwards its packets to a container
 *   here through a tunnel (lib/service/relay.h). The tunnel header then has RELAY_IDENTITY, and the client's address is
 *   in the inner IP header.
 * - A list may drop only some packets, such as new connections to port 22. A "rule" describes these packets
 *   (lib/block-scope.h), and matching it needs the ports and the direction of the connection.
 */
#include <linux/pkt_cls.h>
#include "lib/block-scope.h"
#include "lib/overlay/format.h"
#include "lib/packet/packet.h"

char _license[] SEC("license") = "Dual BSD/GPL";

#define VLAN_ID 0xfff
/* More than all headers of a packet in a tunnel. */
#define HEADERS 256
#define TCP_FLAGS 13	 /* offset in the TCP header */
#define MAX_EXTENSIONS 3 /* most extension headers of IPv6 that are skipped */

struct headers {
	struct block_flow flow;
	__u32 next; /* offset of the first header that is not read yet */
	bool is6;
	bool is_later; /* a fragment after the first one */
};

/*
 * Reads bytes at an offset from the IP header, whatever header is in front of that. The helper reads only the linear
 * part of a packet, so the headers are pulled in if it fails.
 */
static __always_inline bool header_read(struct __sk_buff *skb, __u32 offset, void *to, __u32 size)
{
	if (!bpf_skb_load_bytes_relative(skb, offset, to, size, BPF_HDR_START_NET))
		return true;
	bpf_skb_pull_data(skb, skb->len < HEADERS ? skb->len : HEADERS);
	return !bpf_skb_load_bytes_relative(skb, offset, to, size, BPF_HDR_START_NET);
}

/* Reads the IP header at an offset. Returns false if there is none. */
static __always_inline bool ip_read(struct __sk_buff *skb, __u32 offset, __be16 ethertype, struct headers *headers)
{
	union {
		struct iphdr v4;
		struct ipv6hdr v6 __attribute__((aligned(8)));
	} ip;

	headers->is6 = ethertype == bpf_htons(ETH_P_IPV6);
	if (headers->is6 && header_read(skb, offset, &ip.v6, sizeof(ip.v6))) {
		headers->flow.source = addr_from6(&ip.v6.saddr);
		headers->flow.destination = addr_from6(&ip.v6.daddr);
		headers->flow.protocol = ip.v6.nexthdr;
		headers->next = offset + sizeof(ip.v6);
		return true;
	}
	if (ethertype != bpf_htons(ETH_P_IP) || !header_read(skb, offset, &ip.v4, sizeof(ip.v4)))
		return false;
	headers->flow.source = addr_from4(ip.v4.saddr);
	headers->flow.destination = addr_from4(ip.v4.daddr);
	headers->flow.protocol = ip.v4.protocol;
	headers->next = offset + 4 * ip.v4.ihl;
	headers->is_later = ip.v4.frag_off & bpf_htons(IP_FRAGMENT_OFFSET);
	return true;
}

static __always_inline bool is_at_extension(const struct headers *headers)
{
	const __u32 next = headers->flow.protocol;

	return headers->is6 && !headers->is_later &&
	       (next == IPPROTO_HOPOPTS || next == IPPROTO_ROUTING || next == IPPROTO_FRAGMENT ||
		next == IPPROTO_DSTOPTS);
}

/*
 * Skips the extension headers of IPv6, and reads the ports if the packet has any. Returns false if they cannot be read,
 * because the packet is truncated or has more than MAX_EXTENSIONS extension headers.
 */
static __always_inline bool ports_read(struct __sk_buff *skb, struct headers *headers)
{
	__u32 *protocol = &headers->flow.protocol;
	__u8 extension[4];

	for (int i = 0; i < MAX_EXTENSIONS && is_at_extension(headers); i++) {
		if (!header_read(skb, headers->next, extension, sizeof(extension)))
			return false;
		headers->is_later = *protocol == IPPROTO_FRAGMENT && (extension[2] || extension[3] >> 3);
		headers->next += *protocol == IPPROTO_FRAGMENT ? EXTENSION_SIZE : EXTENSION_SIZE * (extension[1] + 1);
		*protocol = extension[0];
	}
	if (headers->is_later || (*protocol != IPPROTO_TCP && *protocol != IPPROTO_UDP && *protocol != IPPROTO_SCTP))
		return !is_at_extension(headers);
	return header_read(skb, headers->next, headers->flow.ports, sizeof(headers->flow.ports));
}

/* Whether a packet of this protocol shows by itself if it opens a connection: by SYN, or as an echo request. */
static __always_inline bool shows_direction(__u32 protocol)
{
	return protocol == IPPROTO_TCP || protocol == IPPROTO_ICMP || protocol == IPPROTO_ICMPV6;
}

/* Whether a packet whose ports are read opens a connection. */
static __always_inline bool is_opening(struct __sk_buff *skb, const struct headers *headers)
{
	const bool is_tcp = headers->flow.protocol == IPPROTO_TCP;
	__u8 kind;

	if (!shows_direction(headers->flow.protocol))
		return !block_is_reply(&headers->flow);
	if (!header_read(skb, headers->next + (is_tcp ? TCP_FLAGS : 0), &kind, sizeof(kind)))
		return true;
	if (is_tcp)
		return (kind & (TCP_FLAG_SYN_BIT | TCP_FLAG_ACK_BIT)) == TCP_FLAG_SYN_BIT;
	return kind == (headers->is6 ? ICMP6_ECHO : ICMP_ECHO);
}

/*
 * Results of `block_check`. For a VXLAN packet that passes, it returns the offset of the UDP header instead, which is
 * larger.
 */
enum { PASS = 0, DROP = 1 };

/*
 * Decides on the IP packet at an offset. `way` is BLOCK_DIRECT for the outer packet, or BLOCK_RELAYED for the one
 * inside a tunnel.
 */
static __noinline int block_check(struct __sk_buff *skb, __u32 offset, __u32 ethertype, __u32 way)
{
	struct headers headers = {};
	const struct block_flow *flow = &headers.flow;
	bool is_listed, has_rules, has_ports, is_datagram;

	if (!ip_read(skb, offset, ethertype, &headers))
		return PASS;
	/* `is_listed` means that the source is on a list that drops all packets. */
	is_listed = block_has_source(&flow->source);
	has_rules = block_rules();
	if (flow->protocol == IPPROTO_TCP && (is_listed || !has_rules))
		return is_listed ? DROP : PASS;
	has_ports = ports_read(skb, &headers);
	is_datagram = way == BLOCK_DIRECT && flow->protocol == IPPROTO_UDP;
	if (is_datagram && block_is_dhcp(headers.is6, flow->ports))
		return PASS;
	if (is_listed)
		return DROP;
	/* without its first fragment, a datagram never arrives */
	if (has_rules && !headers.is_later) {
		way |= !has_ports ? BLOCK_OPAQUE | BLOCK_OPENS : is_opening(skb, &headers) ? BLOCK_OPENS : 0;
		if (block_has_rule(HALVES(flow->source), flow->protocol, bpf_ntohs(flow->ports[1]), way))
			return DROP;
	}
	return is_datagram && flow->ports[1] == bpf_htons(TUNNEL_PORT) ? headers.next : PASS;
}

/* Turns a result of `block_check` into a tc action, and counts a drop. TC_ACT_UNSPEC runs the next program. */
static __always_inline int block_action(struct __sk_buff *skb, int verdict)
{
	if (verdict != DROP)
		return TC_ACT_UNSPEC;
	block_count(skb->len);
	return TC_ACT_SHOT;
}

/*
 * Checks a packet, and in a VXLAN packet also the client that another host relays. That is needed here because the
 * datapath takes such packets from the uplink, so they never reach the VXLAN device.
 */
static __always_inline int block_packet(struct __sk_buff *skb)
{
	int verdict = block_check(skb, 0, skb->protocol, BLOCK_DIRECT);
	struct vxlan_header vxlan __attribute__((aligned(4)));

	if (verdict > DROP && header_read(skb, verdict, &vxlan, sizeof(vxlan)) &&
	    bpf_ntohl(vxlan.vni) >> 8 == RELAY_IDENTITY)
		verdict = block_check(skb, verdict + sizeof(vxlan), vxlan.eth.h_proto, BLOCK_RELAYED);
	return block_action(skb, verdict);
}

/* Ingress of a device to the outside. A frame of a VLAN is checked on the VLAN's device; VLAN 0 has none. */
SEC("tc")
int block_tc(struct __sk_buff *skb)
{
	return skb->vlan_present && skb->vlan_tci & VLAN_ID ? TC_ACT_UNSPEC : block_packet(skb);
}

/*
 * Replaces `block_tc` during the boot, until the agent starts. It is attached before the devices of VLANs exist, so it
 * checks their frames too.
 */
SEC("tc")
int block_boot(struct __sk_buff *skb)
{
	return block_packet(skb);
}

/* Ingress of weir's VXLAN device, for relayed clients that IPsec has hidden from the uplink. */
SEC("tc")
int block_overlay(struct __sk_buff *skb)
{
	struct bpf_tunnel_key key = {};

	if (bpf_skb_get_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, 0))
		bpf_skb_get_tunnel_key(skb, &key, TUNNEL_KEY_SIZE, BPF_F_TUNINFO_IPV6);
	if (key.tunnel_id != RELAY_IDENTITY)
		return TC_ACT_UNSPEC;
	return block_action(skb, block_check(skb, 0, skb->protocol, BLOCK_RELAYED));
}

/* Ingress of a WireGuard device of weir, for relayed clients. */
SEC("tc")
int block_wireguard(struct __sk_buff *skb)
{
	const __u32 offset = skb->protocol == bpf_htons(ETH_P_IP) ? sizeof(struct iphdr) : sizeof(struct ipv6hdr);
	struct gre_header gre;

	if (!header_read(skb, offset, &gre, sizeof(gre)) || gre.key != bpf_htonl(RELAY_IDENTITY))
		return TC_ACT_UNSPEC;
	return block_action(skb, block_check(skb, offset + sizeof(gre), gre.protocol, BLOCK_RELAYED));
}

/*
 * Whether a packet that leaves is for an address whose packets are all dropped. Multicast and broadcast pass: public
 * lists have their ranges as impossible sources, and neighbour discovery or VRRP would end.
 */
static __always_inline bool is_to_blocked(struct __sk_buff *skb, struct headers *headers)
{
	const struct block_flow *sent = &headers->flow;

	if ((skb->vlan_present && skb->vlan_tci & VLAN_ID) || !is_forwardable(&sent->destination) ||
	    !block_has_source(&sent->destination))
		return false;
	return sent->protocol != IPPROTO_UDP || !ports_read(skb, headers) || !block_is_dhcp(headers->is6, sent->ports);
}

/*
 * Egress of a device to the outside. It drops the packets to blocked addresses, because a datagram needs no reply to
 * carry data there. For lists that drop only new inbound connections, it records flows, so that their replies pass.
 */
SEC("tc")
int block_sent(struct __sk_buff *skb)
{
	struct headers headers = {};
	const struct block_flow *sent = &headers.flow;
	struct block_flow reply;

	if (!ip_read(skb, 0, skb->protocol, &headers))
		return TC_ACT_UNSPEC;
	if (is_to_blocked(skb, &headers)) {
		metric_count(DROP_BLOCKED, BLOCK_EGRESS, skb->len);
		return TC_ACT_SHOT;
	}
	if (shows_direction(sent->protocol) || !ports_read(skb, &headers) || headers.is_later)
		return TC_ACT_UNSPEC;
	reply = (struct block_flow){
		sent->destination, sent->source, { sent->ports[1], sent->ports[0] }, sent->protocol
	};
	if (block_has_rule(HALVES(reply.source), reply.protocol, bpf_ntohs(reply.ports[1]), BLOCK_DIRECT | BLOCK_OPENS))
		block_expect_reply(&reply);
	return TC_ACT_UNSPEC;
}
