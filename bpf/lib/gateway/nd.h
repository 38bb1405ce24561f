/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Answers the IPv6 neighbour solicitations (RFC 4861) of containers, the counterpart of ARP. weir has no bridge that
 * would carry them to the other containers: the gateway and all neighbours are reached through the host side of the
 * container's veth pair. So the program there replies itself. For the host's addresses it gives the MAC address of that
 * device. For any other address it gives a MAC address that encodes the requested one, which later shows through which
 * neighbour the container has routed a packet (router/next-hop.h).
 *
 * All other link-local messages of a container are dropped, so that it cannot change the routes or neighbours of
 * others, for example by a router advertisement.
 */
#pragma once
#include "../deliver.h"
#include "../router/claims.h"
#include "../router/next-hop.h"

enum nd_type {
	ND_ROUTER_ADVERTISEMENT = 134,
	ND_NEIGHBOUR_SOLICITATION = 135,
	ND_NEIGHBOUR_ADVERTISEMENT = 136,
	ND_REDIRECT = 137,
};

#define ND_HOP_LIMIT 255	/* not forwarded by a router */
#define ND_SOLICITED_REPLY 0xe0 /* flags: router, solicited, override */
#define ND_SOURCE_MAC 1
#define ND_TARGET_MAC 2

/* A solicitation or advertisement with one option: the sender's MAC. */
struct nd_frame {
	__u8 destination[6];
	__u8 source[6];
	__be16 ethertype;
	__u8 version;
	__u8 flow[3];
	__be16 payload_length;
	__u8 protocol;
	__u8 hop_limit;
	struct addr ip_source;
	struct addr ip_destination;
	__u8 type;
	__u8 code;
	__u16 check;
	__u8 flags;
	__u8 reserved[3];
	struct addr target;
	__u8 option;
	__u8 option_length; /* in units of 8 bytes */
	__u8 option_mac[6];
} __attribute__((packed));

/* Where the checksum begins, the size of a frame without its option, and the length of the ICMPv6 message. */
#define ND_COVERED __builtin_offsetof(struct nd_frame, ip_source)
#define ND_FIXED __builtin_offsetof(struct nd_frame, option)
#define ND_CHECKED (sizeof(struct nd_frame) - L4_OFFSET6)

/* Whether the first option contains this MAC, or no MAC. */
static __always_inline bool nd_has_mac(struct __sk_buff *skb, const __u8 *mac)
{
	struct {
		__u8 type;
		__u8 length;
		__u8 mac[6];
	} option;

	if (bpf_skb_load_bytes(skb, ND_FIXED, &option, sizeof(option)) < 0)
		return true;
	return (option.type != ND_SOURCE_MAC && option.type != ND_TARGET_MAC) || mac_equal(option.mac, mac);
}

/* Replies to the solicitation in `frame` with an advertisement of its `option_mac`. Returns 0 or a drop reason. */
static __always_inline int nd_answer(struct __sk_buff *skb, struct context *context, const struct endpoint *endpoint,
				     struct nd_frame *frame)
{
	struct addr target = frame->target, sender = frame->ip_source;

	mac_copy(frame->destination, endpoint->mac);
	mac_copy(frame->source, endpoint->gateway_mac);
	frame->payload_length = bpf_htons(ND_CHECKED);
	frame->ip_source = target;
	frame->ip_destination = sender;
	frame->type = ND_NEIGHBOUR_ADVERTISEMENT;
	frame->check = 0;
	frame->flags = ND_SOLICITED_REPLY;
	frame->option = ND_TARGET_MAC;
	frame->option_length = 1;
	/* the addresses and the message are contiguous */
	frame->check = checksum_of((void *)frame + ND_COVERED, sizeof(*frame) - ND_COVERED,
				   pseudo_sum(ND_CHECKED, IPPROTO_ICMPV6));
	if (skb->len != sizeof(*frame) && bpf_skb_change_tail(skb, sizeof(*frame), 0) < 0)
		return DROP_WRITE_ERROR;
	if (bpf_skb_store_bytes(skb, 0, frame, sizeof(*frame), 0) < 0)
		return DROP_WRITE_ERROR;
	context->outcome.action = bpf_redirect(skb->ifindex, 0);
	return 0;
}

/*
 * Whether an address is the network's gateway, or fe80::1. dockerd looks up fe80::1 without a network, so the default
 * route of one network may use the link of another.
 */
static __always_inline bool nd_is_gateway(const struct device *device, const struct addr *address)
{
	if (addr_is_none(&device->gateway6))
		return false;
	return addr_equal(address, &device->gateway6) || addr_is_default_gateway(address);
}

/*
 * Returns 0 if the container may use an address, or a drop reason. It may use its own addresses, those in its label
 * weir.sources (router/claims.h), and link-local ones other than the gateway's.
 */
static __always_inline int nd_announce(const struct device *device, const struct addr *address)
{
	if (addr_is_link_local6(address))
		return nd_is_gateway(device, address) ? DROP_INVALID_SOURCE_IP : 0;
	return device_owner(device, address) ? 0 : claim_announce(device, address);
}

/*
 * Whether solicitations for an address are answered: for the gateway and for all global unicast addresses except the
 * container's own.
 */
static __always_inline bool nd_is_answered(const struct device *device, const struct addr *target)
{
	if (nd_is_gateway(device, target))
		return true;
	return !addr_is4(target) && is_forwardable(target) && !device_owner(device, target);
}

/* Handles a solicitation. Returns 0 if it was answered, or a drop reason. */
static __always_inline int nd_solicit(struct __sk_buff *skb, struct context *context, const struct device *device,
				      struct nd_frame *frame)
{
	struct addr target = frame->target;
	int reason;

	/* duplicate address detection: no reply means that the address is free (RFC 4862) */
	if (addr_is_none(&context->packet.source))
		return DROP_MULTICAST;
	context->packet.destination = target;
	reason = nd_announce(device, &context->packet.source);
	if (reason)
		return reason;
	if (!nd_is_answered(device, &target))
		return DROP_UNKNOWN_L3_TARGET;
	if (nd_is_gateway(device, &target) || is_host(&target))
		mac_copy(frame->option_mac, device->endpoint.gateway_mac);
	else
		hop_mac(frame->option_mac, device, &target);
	return nd_answer(skb, context, &device->endpoint, frame);
}

/* Handles a container's ICMPv6 message for which `parse` returned DROP_FORBIDDEN_ICMP6. Returns 0 or a drop reason. */
static __noinline int nd_send(struct __sk_buff *skb, struct context *context, const struct device *device)
{
	const struct packet *packet = &context->packet;
	int ending = addr_is_multicast6(&packet->destination) ? DROP_MULTICAST : DROP_FORBIDDEN_ICMP6;
	struct nd_frame frame __attribute__((aligned(8))) = {};
	struct addr target;
	int reason;

	if (packet->icmp_type == ND_ROUTER_ADVERTISEMENT || packet->icmp_type == ND_REDIRECT)
		return DROP_FORBIDDEN_ICMP6;
	if (packet->icmp_type != ND_NEIGHBOUR_SOLICITATION && packet->icmp_type != ND_NEIGHBOUR_ADVERTISEMENT)
		return ending;
	/* never fragmented and never forwarded (RFC 6980, RFC 4861) */
	if (packet->l4 != L4_OFFSET6 || bpf_skb_load_bytes(skb, 0, &frame, ND_FIXED) < 0 ||
	    frame.hop_limit != ND_HOP_LIMIT || frame.code)
		return DROP_INVALID;
	if (!mac_equal(frame.source, device->endpoint.mac) || !nd_has_mac(skb, device->endpoint.mac))
		return DROP_INVALID_SOURCE_MAC;
	if (packet->icmp_type == ND_NEIGHBOUR_SOLICITATION)
		return nd_solicit(skb, context, device, &frame);
	target = frame.target;
	reason = nd_announce(device, &target);
	return reason ? reason : ending;
}

/*
 * Handles an ICMPv6 message to a container that could change its routes or neighbours (`icmp6_configures_link`): drops
 * it, unless it is a reply of `nd_solicit`. Returns 0 or a drop reason.
 */
static __always_inline int nd_receive(struct __sk_buff *skb, const struct packet *packet, const struct device *device)
{
	const struct ipv6hdr *ip = HEADER_AT(skb, L3_OFFSET, struct ipv6hdr);

	if (ip && ip->hop_limit == ND_HOP_LIMIT && packet->icmp_type == ND_NEIGHBOUR_ADVERTISEMENT &&
	    nd_is_answered(device, &packet->source))
		return 0;
	return addr_is_multicast6(&packet->destination) ? DROP_MULTICAST : DROP_FORBIDDEN_ICMP6;
}
