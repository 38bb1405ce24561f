/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Delivers the replies to a container's masqueraded connections. The container's request has left with the host's
 * address and a "masquerade port", so the reply is addressed to these. It comes from outside, or from a service's
 * container (a backend) on another host. The caller has found that port's entry in weir_nat, `nat`, which has the
 * container's own address and port (connection/nat.h). This file checks that the packet is a reply of an allowed
 * connection, and restores that destination.
 */
#pragma once
#include "deliver.h"

/*
 * Delivers a reply for which the caller has filled `context->source`, with the container's address and port restored.
 * Returns 0 or a drop reason.
 */
static __always_inline int unmasquerade(struct __sk_buff *skb, struct context *context, struct nat_entry *nat)
{
	struct packet *packet = &context->packet;
	const struct addr outside = packet->destination;
	const struct endpoint *endpoint;
	int reason;

	context->rewrite.old_address = packet->destination;
	context->rewrite.new_address = nat->address;
	context->rewrite.old_port = packet->tuple.destination_port;
	packet->destination = packet->tuple.destination = nat->address;
	packet->tuple.destination_port = nat->port;
	endpoint = side_resolve(&packet->destination, &context->destination);
	if (!endpoint)
		return DROP_STALE_OR_UNROUTABLE;
	reason = flow_verdict(/* is_reply */ true);
	if (reason)
		return reason;
	fragment_store(packet, &outside, context->rewrite.old_port);
	if (nat->expires != context->ct.expires)
		nat->expires = context->ct.expires;
	balance_track(context);
	remap_unmasquerade(context);
	context->rewrite.new_port = packet->tuple.destination_port;
	reason = rewrite_apply(skb);
	/* A reply from a service's backend gets the service's address as its source. */
	if (!reason && context->service.translated)
		reason = frontend_rewrite_source(skb, context);
	return reason ? reason : deliver_local(skb, context);
}
