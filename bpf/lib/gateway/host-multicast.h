/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Carries broadcast and multicast, such as mDNS, between containers and the host's own processes. With Docker's bridge
 * driver, these processes use the bridge of each network. weir has no bridges, so one device of the host, weir0, stands
 * for all networks.
 *
 * `host_group_frame` runs at the egress of weir0, and gets two kinds of datagrams. One that the host sends is copied to
 * the containers. A copy of a container's datagram is checked against policy, and passed to the host's sockets. The
 * per-CPU map weir_multicast (`multicast_sender`) tells them apart: it is 0 unless a datagram is being copied
 * (multicast.h). In the names here, "group" means a multicast group or the broadcast address.
 */
#pragma once
#include "../packet/parse.h"
#include "multicast.h"

/*
 * Whether a socket of the host listens on the datagram's port. Most datagrams have no listener, and without this check
 * each could be reported as denied.
 */
static __always_inline bool host_listens(struct __sk_buff *skb, const struct packet *packet)
{
	struct bpf_sock_tuple tuple = {};
	struct bpf_sock *socket;

	if (packet->is6) {
		__builtin_memcpy(tuple.ipv6.daddr, &packet->destination, sizeof(tuple.ipv6.daddr));
		tuple.ipv6.dport = packet->tuple.destination_port;
	} else {
		tuple.ipv4.daddr = packet->destination.word[3];
		tuple.ipv4.dport = packet->tuple.destination_port;
	}
	socket = bpf_sk_lookup_udp(skb, &tuple, packet->is6 ? sizeof(tuple.ipv6) : sizeof(tuple.ipv4),
				   BPF_F_CURRENT_NETNS, 0);
	if (socket)
		bpf_sk_release(socket);
	return socket;
}

/*
 * Decides on a container's broadcast or multicast datagram as if it were sent to the host's address. `sender` is the
 * container's device. Returns the tc action.
 */
static __always_inline int host_group_receive(struct __sk_buff *skb, struct context *context, __u32 sender)
{
	const struct device *from = bpf_map_lookup_elem(&weir_device, &sender);
	int reason;

	if (!from || !host_listens(skb, &context->packet))
		return TC_ACT_SHOT;
	side_of_endpoint(&from->endpoint, &context->source);
	context->destination.identity = IDENTITY_HOST;
	context->delivery.is_copy = true;
	reason = flow_decide();
	if (reason)
		return drop(skb, context->outcome.direction, reason);
	trace_forward(context, TRACE_TO_STACK);
	return bpf_redirect(skb->ifindex, BPF_F_INGRESS);
}

/* Whether the destination is in 224.0.0.0/24 or ff02::/16. Programs such as avahi send there once for each device. */
static __always_inline bool is_for_link(const struct packet *packet)
{
	if (packet->is6)
		return bpf_ntohl(packet->destination.word[0]) >> 16 == 0xff02;
	return bpf_ntohl(packet->destination.word[3]) >> 8 == 0xe00000;
}

/*
 * Chooses the networks that get a datagram of the host, by its source and destination. Returns them as a value for
 * weir_multicast: all networks, or the first device of the network whose gateway is the source. Returns 0 for none.
 */
static __always_inline __u32 host_sender(const struct packet *packet, const struct config *config)
{
	const __u32 *first = bpf_map_lookup_elem(&weir_rings, &packet->source);

	if (packet->is6 ? addr_is_link_local6(&packet->source) : bpf_ntohl(packet->source.word[3]) == config->host4)
		return MULTICAST_OF_HOST | MULTICAST_FOR_ALL;
	if (!first || addr_is_none(&packet->source))
		return 0;
	return MULTICAST_OF_HOST | (is_for_link(packet) ? MULTICAST_FOR_ALL : *first);
}

/*
 * Handles a frame at the egress of weir0. A datagram from a gateway's address is copied to that network. One to a
 * link-local group, or from the address that Linux chooses for weir0, is copied to all networks. Returns the tc action.
 */
static __always_inline int host_group_frame(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_EGRESS);
	__u32 *sender = multicast_sender();
	const struct config *config = config_get();
	struct packet *packet;
	int reason;

	if (!context || !sender || !config)
		return TC_ACT_SHOT;
	packet = &context->packet;
	reason = parse(skb);
	if ((reason && reason != DROP_MULTICAST) || !is_for_host_group(packet) || !packet->tuple.destination_port)
		return *sender ? TC_ACT_SHOT : TC_ACT_UNSPEC;
	if (*sender)
		return host_group_receive(skb, context, *sender & MULTICAST_DEVICE);
	/* only the host's own datagrams get its identity, not those that it routes */
	if (skb->ingress_ifindex)
		return drop(skb, DIRECTION_INGRESS, DROP_MULTICAST);
	fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	*sender = host_sender(packet, config);
	if (*sender)
		multicast_copy(skb, /* ifindex */ 0);
	*sender = 0;
	return TC_ACT_UNSPEC;
}
