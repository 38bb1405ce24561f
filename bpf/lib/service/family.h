/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets IPv6 clients reach a published port whose container has only IPv4, by translating packets between the two
 * address families (RFC 7915). The container sees the gateway of its network with a masquerade port as the client, and
 * an entry in weir_nat maps its replies back. The flow in `context`, the state of the current packet, has the client's
 * IPv6 address and the container's IPv4 address. So policy sees the real client, and the connection has one entry.
 *
 * For example, [2001:db8::7]:40000 connects to port 8080 of the host, which is published for 10.210.0.3:80. The
 * container gets an IPv4 packet from its gateway's address (`family_to_ipv4`). Its reply to the gateway becomes an IPv6
 * packet from the host's port 8080 (`family_reply`).
 */
#pragma once
#include "frontend.h"

/* Growth of a packet when its IPv4 header is replaced by an IPv6 header. */
#define FAMILY_GROWTH (sizeof(struct ipv6hdr) - sizeof(struct iphdr))

static __always_inline int ethertype_write(struct __sk_buff *skb, __be16 ethertype)
{
	return bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_proto), &ethertype, sizeof(ethertype), 0);
}

/* Replaces the IPv6 header by an IPv4 header. The caller must update the L4 checksum. Returns 0 or a drop reason. */
static __always_inline int header_to_ipv4(struct __sk_buff *skb, struct packet *packet, const struct addr *source)
{
	const struct fragment_header *fragment = HEADER_AT(skb, L4_OFFSET6, struct fragment_header);
	const struct ipv6hdr *ip6 = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);
	const __s32 extension = packet->fragment ? EXTENSION_SIZE : 0;
	struct iphdr ip = {};

	if (!ip6 || !fragment)
		return DROP_INVALID;
	/* not in the initializer: clang would copy it from .rodata, whose BTF Linux 5.10 refuses */
	*(__u8 *)&ip = 0x45;
	ip.tos = bpf_ntohs(*(const __be16 *)ip6) >> 4;
	ip.tot_len = bpf_htons(bpf_ntohs(ip6->payload_len) - extension + sizeof(ip));
	if (extension) {
		const __u16 offset = bpf_ntohs(fragment->offset);

		/*
		 * All IPv6 clients get the same IPv4 source, so the ID includes the client's address to avoid
		 * collisions.
		 */
		ip.id = (fragment->id ^ fragment->id >> 16) + packet->source.word[3] * 31 +
			(packet->source.word[3] >> 16);
		ip.frag_off = bpf_htons(offset >> 3 | (offset & IP6_MORE_FRAGMENTS) * IP_MORE_FRAGMENTS);
	}
	ip.ttl = ip6->hop_limit;
	ip.protocol = packet->protocol;
	ip.saddr = source->word[3];
	ip.daddr = packet->destination.word[3];
	ip.check = checksum_of(&ip, sizeof(ip), /* sum */ 0);
	if ((extension && bpf_skb_adjust_room(skb, -extension, BPF_ADJ_ROOM_NET, 0) < 0) ||
	    bpf_skb_change_proto(skb, bpf_htons(ETH_P_IP), 0) < 0 || ethertype_write(skb, bpf_htons(ETH_P_IP)) < 0 ||
	    bpf_skb_store_bytes(skb, L3_OFFSET, &ip, sizeof(ip), BPF_F_RECOMPUTE_CSUM) < 0)
		return DROP_WRITE_ERROR;
	packet->is6 = false;
	packet->l4 = L4_OFFSET4;
	return 0;
}

/*
 * Replaces the IPv4 header by an IPv6 header, and adds a fragment header if the packet is a fragment or will be
 * fragmented. The caller must update the L4 checksum. Returns 0 or a drop reason.
 */
static __always_inline int header_to_ipv6(struct __sk_buff *skb, struct packet *packet, const struct addr *source)
{
	const struct iphdr *ip = HEADER_AT(skb, L3_OFFSET, struct iphdr);
	const __s32 extension = packet->fragment ? EXTENSION_SIZE : 0;
	struct fragment_header fragment = { .next = packet->protocol };
	struct ipv6hdr ip6 = {};
	__u16 offset;

	if (!ip || !ip->tot_len)
		return DROP_INVALID;
	offset = bpf_ntohs(ip->frag_off);
	fragment.offset = bpf_htons(offset << 3 | (offset / IP_MORE_FRAGMENTS & IP6_MORE_FRAGMENTS));
	/* An IPv4 datagram that is not fragmented may have no usable ID, so it gets a random one. */
	fragment.id = offset & (IP_MORE_FRAGMENTS | IP_FRAGMENT_OFFSET) ? ip->id ^ ip->saddr : bpf_get_prandom_u32();
	*(__be16 *)&ip6 = bpf_htons(6 << 12 | ip->tos << 4);
	ip6.payload_len = bpf_htons(bpf_ntohs(ip->tot_len) - sizeof(*ip) + extension);
	ip6.hop_limit = ip->ttl;
	ip6.nexthdr = extension ? IPPROTO_FRAGMENT : packet->protocol;
	__builtin_memcpy(&ip6.saddr, source, sizeof(*source));
	__builtin_memcpy(&ip6.daddr, &packet->destination, sizeof(packet->destination));
	if (bpf_skb_change_proto(skb, bpf_htons(ETH_P_IPV6), 0) < 0 ||
	    ethertype_write(skb, bpf_htons(ETH_P_IPV6)) < 0 ||
	    bpf_skb_store_bytes(skb, L3_OFFSET, &ip6, sizeof(ip6), BPF_F_RECOMPUTE_CSUM) < 0)
		return DROP_WRITE_ERROR;
	if (extension && (bpf_skb_adjust_room(skb, extension, BPF_ADJ_ROOM_NET, 0) < 0 ||
			  bpf_skb_store_bytes(skb, L4_OFFSET6, &fragment, sizeof(fragment), BPF_F_RECOMPUTE_CSUM) < 0))
		return DROP_WRITE_ERROR;
	packet->is6 = true;
	packet->l4 = L4_OFFSET6 + extension;
	return 0;
}

/*
 * Whether a packet can be translated: UDP, or TCP that is no fragment; no other extension headers, and no ICMP error. UDP
 * needs a checksum, because IPv6 requires one.
 */
static __always_inline bool is_translatable(struct __sk_buff *skb, const struct packet *packet)
{
	const __u32 l4 = !packet->is6 ? L4_OFFSET4 : packet->fragment ? L4_OFFSET6 + EXTENSION_SIZE : L4_OFFSET6;
	__sum16 check = 0;

	if (packet->fragment == FRAGMENT_LATER)
		return packet->protocol == IPPROTO_UDP;
	if (packet->is_error || packet->l4 != l4)
		return false;
	if (packet->protocol != IPPROTO_UDP)
		return packet->protocol == IPPROTO_TCP && !packet->fragment;
	bpf_skb_load_bytes(skb, l4 + offsetof(struct udphdr, check), &check, sizeof(check));
	return check;
}

/* Fills the quoted packet of an ICMP error: the first 28 bytes of the reply as the container sent it. */
static __always_inline void quote_reply(struct __sk_buff *skb, const struct context *context, struct icmp_error4 *frame)
{
	const struct packet *packet = &context->packet;
	struct {
		struct iphdr ip;
		union l4_start l4;
	} quoted = {};

	*(__u8 *)&quoted.ip = 0x45;
	quoted.ip.ttl = REPLY_HOPS;

	/* includes the TCP sequence number, which the container's kernel checks */
	bpf_skb_load_bytes(skb, packet->inner_l4, &quoted.l4, sizeof(quoted.l4));
	quoted.l4.source = packet->tuple.destination_port;
	quoted.l4.destination = context->nat.port;
	quoted.ip.tot_len = frame->mtu;
	quoted.ip.protocol = packet->tuple.protocol;
	quoted.ip.saddr = frame->header.ip_destination;
	quoted.ip.daddr = frame->header.ip_source;
	__builtin_memcpy(frame->quoted, &quoted, sizeof(quoted));
}

/*
 * Translates an ICMPv6 error for a reply. Only "packet too big" is translated, because path MTU discovery needs it.
 * Returns 0 or a drop reason.
 */
static __noinline int family_too_big(struct __sk_buff *skb, const struct device *device)
{
	struct context *context = context_get();
	struct icmp_error4 frame __attribute__((aligned(8))) = {
		.type = ICMP_DEST_UNREACH,
		.code = ICMP_FRAGMENTATION_NEEDED,
	};
	struct packet *packet;
	__be32 mtu = 0;

	if (!context || !device)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	if (packet->icmp_type != ICMP6_PACKET_TOO_BIG ||
	    bpf_skb_load_bytes(skb, packet->l4 + sizeof(__be32), &mtu, sizeof(mtu)) < 0)
		return DROP_NOT_TRANSLATED;
	frame.mtu = bpf_htons(bpf_ntohl(mtu) - FAMILY_GROWTH);
	frame.header.ip_source = device->gateway4.word[3];
	frame.header.ip_destination = packet->destination.word[3];
	quote_reply(skb, context, &frame);
	reply_header4_fill(&frame.header, device, IPPROTO_ICMP, sizeof(frame) - sizeof(frame.header));
	frame.check =
		checksum_of((void *)&frame + ICMP_ERROR_COVERED4, sizeof(frame) - ICMP_ERROR_COVERED4, /* sum */ 0);
	if (bpf_skb_change_tail(skb, sizeof(frame) + FAMILY_GROWTH, 0) < 0 ||
	    bpf_skb_change_proto(skb, bpf_htons(ETH_P_IP), 0) < 0 || ethertype_write(skb, bpf_htons(ETH_P_IP)) < 0 ||
	    bpf_skb_store_bytes(skb, L3_OFFSET, (void *)&frame + L3_OFFSET, sizeof(frame) - L3_OFFSET,
				BPF_F_RECOMPUTE_CSUM) < 0)
		return DROP_WRITE_ERROR;
	packet->is6 = false;
	return 0;
}

/*
 * Translates a client's IPv6 packet to IPv4, with the gateway of the container as its source. Returns 0 or a drop
 * reason.
 */
static __noinline int family_to_ipv4(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct device *device;
	struct rewrite *rewrite;
	struct packet *packet;
	__u32 ifindex;
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	rewrite = &context->rewrite;
	ifindex = destination_device(context);
	device = bpf_map_lookup_elem(&weir_device, &ifindex);
	if (!device)
		return DROP_STALE_OR_UNROUTABLE;
	if (packet->is_error)
		return family_too_big(skb, device);
	if (!is_translatable(skb, packet))
		return DROP_NOT_TRANSLATED;
	reason = masquerade_choose(skb, context, &device->gateway4);
	if (!reason)
		reason = header_to_ipv4(skb, packet, &rewrite->new_address);
	if (reason || packet->fragment == FRAGMENT_LATER)
		return reason;
	reason = l4_fields_of(packet->protocol, L4_OFFSET4, &context->scratch.fields);
	if (!reason)
		reason = rewrite_transport(skb, &context->scratch.fields, rewrite);
	if (reason)
		return reason;
	/* The checksum now has the new source. Do the same for the destination. */
	rewrite->old_address = context->service.frontend;
	rewrite->old_port = context->service.frontend_port;
	rewrite->new_address = packet->destination;
	rewrite->new_port = packet->tuple.destination_port;
	rewrite->is_source = false;
	return rewrite_transport(skb, &context->scratch.fields, rewrite);
}

/* Translates a container's IPv4 reply to IPv6, with the published address as its source. Returns 0 or a drop reason. */
static __noinline int family_to_ipv6(struct __sk_buff *skb)
{
	struct context *context = context_get();
	struct rewrite *rewrite;
	struct packet *packet;
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	packet = &context->packet;
	rewrite = &context->rewrite;
	if (!is_translatable(skb, packet))
		return DROP_NOT_TRANSLATED;
	reason = header_to_ipv6(skb, packet, &context->service.frontend);
	if (reason || packet->fragment == FRAGMENT_LATER)
		return reason;
	/* old_address and old_port were set when the mapping was found */
	rewrite->new_address = packet->destination;
	rewrite->new_port = packet->tuple.destination_port;
	rewrite->is_source = false;
	reason = l4_fields_of(packet->protocol, packet->l4, &context->scratch.fields);
	if (!reason)
		reason = rewrite_transport(skb, &context->scratch.fields, rewrite);
	if (reason)
		return reason;
	rewrite->old_address = packet->source;
	rewrite->old_port = packet->tuple.source_port;
	rewrite->new_address = context->service.frontend;
	rewrite->new_port = context->service.frontend_port;
	rewrite->is_source = true;
	return rewrite_transport(skb, &context->scratch.fields, rewrite);
}

/*
 * Sends a reply to an IPv6 client outside the host. Except with direct host routing, it leaves as the host's own packet
 * (stack/output.h), and so does a datagram that needs fragments. Returns 0 or a drop reason.
 */
static __always_inline int family_send(struct __sk_buff *skb, struct context *context)
{
	struct packet *packet = &context->packet;
	struct route route = {};
	int reason = route_find(skb, context, &route, FAMILY_GROWTH);

	if (reason == DROP_FRAGMENTATION_NEEDED && packet->protocol == IPPROTO_UDP && !skb->gso_size) {
		reason = 0;
		if (!packet->fragment)
			packet->fragment = FRAGMENT_FIRST;
	}
	if (!reason && (context->config.flags & CONFIG_NAMED_UPLINKS) &&
	    !bpf_map_lookup_elem(&weir_uplink, &route.ifindex))
		reason = DROP_NO_UPLINK;
	if (!reason)
		reason = family_to_ipv6(skb);
	if (reason)
		return reason;
	if (context->stack.way != WAY_DIRECT || packet->fragment)
		return deliver_output(skb, context);
	reason = ttl_decrement(skb, /* is6 */ true);
	if (!reason)
		route_send(context, &route);
	return reason;
}

/* Delivers a reply to a socket of the host, through the loopback device. Returns 0 or a drop reason. */
static __always_inline int deliver_loopback(struct __sk_buff *skb, struct context *context)
{
	struct ethhdr *eth = HEADER_AT(skb, 0, struct ethhdr);

	if (!eth)
		return DROP_INVALID;
	__builtin_memset(eth->h_dest, 0, sizeof(eth->h_dest));
	__builtin_memset(eth->h_source, 0, sizeof(eth->h_source));
	trace_forward(context, TRACE_TO_STACK);
	context->outcome.action = bpf_redirect(LOOPBACK_IFINDEX, BPF_F_INGRESS);
	return 0;
}

/*
 * Sends a container's admitted reply to its IPv6 client: a container, the host or another machine. Returns 0 or a
 * drop reason.
 */
static __noinline int family_reply(struct __sk_buff *skb)
{
	struct context *context = context_get();
	int reason;

	if (!context)
		return DROP_NO_CONFIGURATION;
	if (!context->destination.end.ifindex && context->destination.identity != IDENTITY_HOST)
		return family_send(skb, context);
	reason = family_to_ipv6(skb);
	if (reason)
		return reason;
	return context->destination.end.ifindex ? deliver_local(skb, context) : deliver_loopback(skb, context);
}
