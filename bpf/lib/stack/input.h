/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Serves the clients of published ports that netfilter does not lead to a container: IPv6 clients of a container
 * without IPv6, clients with a link-local address, and those that a rule of the host has redirected. With its bridge
 * driver, Docker serves them by docker-proxy, a process of the host, so the host's firewall rules for input apply to
 * them. weir keeps that behaviour without such a process.
 *
 * Their packets first pass the host's input rules. Then weir's nftables table sets a tag in `skb->priority`, and sends
 * them to the loopback device. There `input_receive` finds the container behind the port, applies policy, and
 * translates and delivers the packet.
 */
#pragma once
#include "../service/loopback.h"
#include "../uplink.h"

/* Whether weir's nftables table has sent the packet to the loopback device, as its tag shows (handover.h). */
static __always_inline bool is_input(const struct __sk_buff *skb)
{
	return skb->priority == STACK_INPUT || skb->priority == STACK_ACCEPTED;
}

/*
 * At the egress of the loopback device: saves the device on which the client's packet has arrived in its mark, because
 * `ingress_ifindex` is overwritten there.
 */
static __always_inline void input_note(struct __sk_buff *skb)
{
	if (is_input(skb))
		skb->mark = skb->ingress_ifindex;
}

/*
 * Lets a first packet that the host's rules for input have accepted arrive again on its client's device, where
 * netfilter now translates it (network/datapath/stack/host-consent.ts). The frame gets a multicast destination MAC,
 * which every device accepts. Returns the tc action.
 */
static __always_inline int input_return(struct __sk_buff *skb)
{
	const __u8 group = 1;
	const __u32 input = skb->mark;

	skb->priority = skb->mark = 0;
	if (bpf_skb_store_bytes(skb, 0, &group, sizeof(group), 0))
		return TC_ACT_SHOT;
	return bpf_redirect(input, BPF_F_INGRESS);
}

/*
 * Handles a packet that weir's table has sent to the loopback device, and returns the tc action. The host has processed
 * the packet already, so it is never passed on to the stack.
 */
static __always_inline int input_receive(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	int reason;

	if (skb->priority == STACK_ACCEPTED)
		return input_return(skb);
	if (!context || parse(skb) || !frontend_resolve(context, /* is_virtual */ false) ||
	    (context->packet.is_error && !connection_find(context)))
		return TC_ACT_SHOT;
	context->frame.input = skb->mark;
	context->stack.way = WAY_INPUT;
	reason = route_clear(skb);
	skb->priority = skb->mark = 0;
	if (!reason)
		reason = receive_request(skb, context);
	return reason ? drop(skb, context->outcome.direction, reason) : context->outcome.action;
}
