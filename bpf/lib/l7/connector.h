/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * In some companies, the internet is reachable only through an upstream proxy. The "connector" is weir's process that
 * forwards the connections of containers to that proxy. This code runs in the connector's network namespace, and
 * assigns each new TCP connection, whatever its destination, to the connector's single listener on 127.0.0.1. The
 * packets keep their destination, so the accepted socket shows which server the client wants.
 */
#pragma once
#include "listener.h"

#define CONNECTOR_PORT 1 /* same as in connector-device.ts */

/*
 * Assigns a SYN to the listener, and returns the tc action. All other packets are left to Linux, which delivers those
 * of open connections to their sockets and refuses the rest. `is_error` means an ICMP error, and `is_later_tcp_segment` any
 * TCP segment but an opening SYN.
 */
static __always_inline int connector_receive(struct __sk_buff *skb)
{
	struct context *context = context_begin(skb, DIRECTION_INGRESS);
	struct tuple flow = { .destination_port = bpf_htons(CONNECTOR_PORT) };
	const struct packet *packet;
	struct bpf_sock *socket;

	if (!context || parse(skb))
		return TC_ACT_SHOT;
	packet = &context->packet;
	if (packet->is_error || packet->fragment || packet->protocol != IPPROTO_TCP || is_later_tcp_segment(packet))
		return TC_ACT_OK;
	flow.source = packet->source;
	flow.destination = addr_from4(bpf_htonl(0x7f000001));
	socket = socket_find(skb, &flow);
	if (!socket)
		return TC_ACT_OK;
	bpf_sk_assign(skb, socket, 0);
	bpf_sk_release(socket);
	return TC_ACT_OK;
}
