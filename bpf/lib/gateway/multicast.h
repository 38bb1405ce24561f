/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Delivers broadcast and multicast, which service discovery and VRRP need, to the other containers of a Docker network
 * and to the host. weir has no bridge that would flood such a packet, so the programs copy it, as a bridge without
 * snooping would.
 *
 * A "member" is the host-side device of a container on the network. `next` in struct device links the members in a
 * ring. The sender's program (`multicast_send`) follows that ring, and sends a copy to each other member and to weir0,
 * the host's own device. At each member, `multicast_receive` applies policy to the copy as if it were sent to the
 * receiver's own address.
 *
 * Copies get no entry in the connection table, because a few senders could fill it. So policy treats a receiver's reply
 * as a new flow.
 */
#pragma once
#include "../deliver.h"
#include "../packet/transport.h"

/* Most copies of a datagram. */
#define MULTICAST_MAX 512

/*
 * The device of the container whose datagram this CPU is copying, else 0. `to_container` runs within the helper that
 * sends the copy, so it cannot mistake another packet for a copy.
 * @map sender of the broadcast or multicast datagram that is being copied to the containers of a network | programs |
 * one packet
 */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} weir_multicast SEC(".maps");

static __always_inline __u32 *multicast_sender(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&weir_multicast, &zero);
}

/*
 * Whether the packet is a completely parsed VRRP message, with which routers elect the holder of a virtual address.
 * VRRP has no ports, and is the only protocol besides UDP that is copied.
 */
static __always_inline bool is_of_routers(const struct packet *packet)
{
	return packet->protocol == PROTOCOL_VRRP && packet->l4 && !packet->fragment;
}

/*
 * Checks the source address. An IPv6 link-local one is replaced by the container's global address, because the
 * datapath has no link-local unicast for the replies. Returns 0 or a drop reason.
 */
static __always_inline int multicast_source(struct __sk_buff *skb, struct context *context, const struct device *device)
{
	struct rewrite *rewrite = &context->rewrite;
	struct packet *packet = &context->packet;
	const __be16 port = packet->tuple.destination_port;
	int reason = 0;

	/* VRRP requires this source, and has no replies */
	if (is_of_routers(packet) && addr_is_link_local6(&packet->source))
		return addr_is_default_gateway(&packet->source) ? DROP_INVALID_SOURCE_IP : 0;
	/* for the later fragments, which arrive with the old source */
	fragment_store(packet, &packet->destination, port);
	if (addr_is_link_local6(&packet->source) && !addr_is_none(&device->ip6)) {
		rewrite->old_address = packet->source;
		rewrite->new_address = device->ip6;
		rewrite->old_port = rewrite->new_port = packet->tuple.source_port;
		rewrite->is_source = true;
		packet->source = packet->tuple.source = device->ip6;
		reason = rewrite_apply(skb);
		fragment_store(packet, &packet->destination, port);
	}
	if (!addr_equal(&packet->source, packet->is6 ? &device->ip6 : &device->ip4))
		return DROP_INVALID_SOURCE_IP;
	return reason;
}

/* Set in weir_multicast when the search for members has passed the end of the ring. */
#define MULTICAST_WRAPPED 0x80000000
/* Set in weir_multicast if the host has sent the datagram. The low bits are then the first member of its network. */
#define MULTICAST_OF_HOST 0x40000000
/* Set in addition if the host's datagram is for all networks. The low bits are then the number of the next network. */
#define MULTICAST_FOR_ALL 0x20000000
#define MULTICAST_DEVICE (MULTICAST_FOR_ALL - 1)

/*
 * Each network has several keys: the addresses of its gateways, and its number as an address (::0, ::1 and so on).
 * @map network → device of its first container, at which the copying of a broadcast or multicast datagram from the host
 * starts | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 16384);
	__type(key, struct addr);
	__type(value, __u32);
} weir_rings SEC(".maps");

/*
 * Returns the member that gets the host's datagram after `device`, whose number is `ifindex`; 0 if all have it. At
 * first they are NULL and 0. `sender` is the value of weir_multicast.
 */
static __always_inline __u32 host_member_next(const struct device *device, __u32 ifindex, __u32 *sender)
{
	const struct addr number = { .word = { 0, 0, 0, bpf_htonl(*sender & MULTICAST_DEVICE) } };
	const __u32 *first;

	if (device && device->next > ifindex)
		return device->next;
	if (!(*sender & MULTICAST_FOR_ALL))
		return ifindex ? 0 : *sender & MULTICAST_DEVICE;
	*sender += 1;
	first = bpf_map_lookup_elem(&weir_rings, &number);
	return first ? *first : 0;
}

/*
 * Returns the next member of a network that gets a copy, or 0 if all have one. The members form a ring in the order of
 * their device numbers. The agent may change it meanwhile, so the search ends where the numbers decrease for the second
 * time. This is a global function because the verifier would check it for each of the copies.
 */
__noinline long multicast_next(__u32 ifindex)
{
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);
	__u32 *sender = multicast_sender();

	if (sender && (*sender & MULTICAST_OF_HOST))
		return host_member_next(device, ifindex, sender);
	if (!device || !sender || device->next == (*sender & MULTICAST_DEVICE))
		return 0;
	if (device->next > ifindex)
		return device->next;
	if (*sender & MULTICAST_WRAPPED)
		return 0;
	*sender |= MULTICAST_WRAPPED;
	return device->next;
}

/* Sends a copy to each member after the device `ifindex`, which is 0 for a datagram of the host. */
static __noinline int multicast_copy(struct __sk_buff *skb, __u32 ifindex)
{
	/* with 32 bits, the verifier would have twice as many instructions to check for each copy */
#pragma unroll 8
	for (long i = 0, member = ifindex; i < MULTICAST_MAX; i++) {
		member = multicast_next(member);
		if (!member)
			break;
		bpf_clone_redirect(skb, member, 0);
	}
	return 0;
}

/*
 * Whether sockets of the host can receive a datagram to this address: a multicast group or 255.255.255.255, but not the
 * broadcast address of a subnet.
 */
static __always_inline bool is_for_host_group(const struct packet *packet)
{
	const __u32 address = bpf_ntohl(packet->destination.word[3]);

	if (packet->protocol != IPPROTO_UDP)
		return false;
	return packet->is6 ? addr_is_multicast6(&packet->destination) : address >> 28 == 0xe || address == 0xffffffff;
}

/* Handles a container's broadcast or multicast frame with a valid Ethernet header. Returns 0 or a drop reason. */
static __noinline int multicast_send(struct __sk_buff *skb)
{
	struct context *context = context_get();
	__u32 ifindex = skb->ifindex, *sender = multicast_sender();
	const struct device *device = bpf_map_lookup_elem(&weir_device, &ifindex);
	const struct config *config = config_get();
	bool has_host;
	int reason;

	if (!context || !sender || !device || !config)
		return DROP_NO_CONFIGURATION;
	/* port 0: not parsed completely */
	if ((context->packet.protocol != IPPROTO_UDP || !context->packet.tuple.destination_port) &&
	    !is_of_routers(&context->packet))
		return DROP_MULTICAST;
	has_host = config->host && is_for_host_group(&context->packet);
	if (!device->next || (device->next == ifindex && !has_host) ||
	    bpf_map_lookup_elem(&weir_endpoint, &context->packet.destination))
		return DROP_MULTICAST;
	reason = multicast_source(skb, context, device);
	if (reason)
		return reason;
	*sender = ifindex;
	if (has_host)
		bpf_clone_redirect(skb, config->host, 0);
	multicast_copy(skb, ifindex);
	*sender = 0;
	/* The programs of the receivers have overwritten the context. */
	context->outcome.direction = DIRECTION_EGRESS;
	context->outcome.action = TC_ACT_SHOT;
	return 0;
}

/*
 * Handles a packet to a container whose destination is not the container's address. Returns 0 if it is an admitted
 * copy, or a drop reason: `otherwise` if it is no copy.
 */
__noinline int multicast_receive(__u32 otherwise)
{
	const struct device *from, *to;
	struct context *context = context_get();
	const __u32 *sender = multicast_sender();
	struct packet *packet;
	__u32 ifindex;
	int reason;

	if (!context || !sender || !*sender)
		return otherwise;
	ifindex = *sender & MULTICAST_DEVICE;
	from = bpf_map_lookup_elem(&weir_device, &ifindex);
	ifindex = context->frame.ifindex;
	to = bpf_map_lookup_elem(&weir_device, &ifindex);
	packet = &context->packet;
	if (to && (*sender & MULTICAST_OF_HOST)) {
		context->source.identity = IDENTITY_HOST;
		context->rewrite.old_address = packet->source;
		context->rewrite.new_address = packet->is6 ? to->gateway6 : to->gateway4;
		context->rewrite.old_port = context->rewrite.new_port = packet->tuple.source_port;
		context->rewrite.is_source = true;
	} else if (to && from) {
		side_of_endpoint(&from->endpoint, &context->source);
	} else {
		return DROP_NO_CONFIGURATION;
	}
	packet->destination = packet->tuple.destination = packet->is6 ? to->ip6 : to->ip4;
	/* the container does not have this address family */
	if (addr_is_none(&packet->destination))
		return DROP_MULTICAST;
	context->delivery.on_link = true;
	context->delivery.is_copy = true;
	reason = flow_decide();
	if (!reason)
		trace_forward(context, TRACE_TO_ENDPOINT);
	return reason;
}

/*
 * Calls `multicast_receive`. A datagram of the host gets the gateway's address as its source, so that the container can
 * reply.
 */
static __always_inline int multicast_deliver(struct __sk_buff *skb, const struct context *context, __u32 otherwise)
{
	const int reason = multicast_receive(otherwise);

	return reason || !context->rewrite.is_source ? reason : rewrite_apply(skb);
}
