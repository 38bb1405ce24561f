/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Finds the container behind a frontend. For example, with `-p 8080:80`, `frontend_resolve` replaces the destination
 * 192.0.2.10:8080 by 10.210.0.3:80. It changes only `context`, the state of the current packet, so that policy and
 * events see the flow between client and container; the frame is rewritten after the verdict. The connection's entry
 * stores the frontend, and replies get it as their source.
 *
 * The container sees the client's own address, unless it could not reply to that address, as with an IPv6 link-local
 * one. The functions at the end masquerade such clients.
 */
#pragma once
#include "../stack/output.h"
#include "../deliver.h"
#include "service.h"

/*
 * Returns among how many positions the backend for this client is chosen. The backends of this host have the first
 * positions in the service's list (service.h), so a smaller number keeps the connection on this host.
 */
static __always_inline __u32 frontend_positions(const struct context *context, const struct service *service)
{
	/* without a relay, other hosts drop packets with a source address that they do not know */
	if (context->service.is_virtual)
		return context->source.flags & ENDPOINT_SPANNED ? service->slots : service_near_positions(service);
	return addr_is_link_local6(&context->packet.source) ? service_near_positions(service)
							    : service_nearest_positions(service);
}

/*
 * Replaces the flow's destination by the container, if the destination is a published port or a port of a service.
 * `is_virtual` means that the destination is a service's own address. The frame is not changed. Returns whether it
 * found a container.
 */
static __always_inline bool frontend_resolve(struct context *context, bool is_virtual)
{
	struct packet *packet = &context->packet;
	struct tuple *tuple = &packet->tuple;
	/* A port that is published on all addresses does not include service addresses and floating addresses. */
	const bool is_exact = is_virtual || (context->destination.ipcache_flags & IPCACHE_FLOATING);
	const struct service *service =
		service_find(&packet->destination, tuple->destination_port, tuple->protocol, is_exact);

	if (!service)
		return false;
	context->service.frontend = packet->destination;
	context->service.frontend_port = tuple->destination_port;
	context->service.is_virtual = is_virtual;
	context->service.affinity = service->affinity;
	if (service->flags & SERVICE_BALANCED) {
		const bool has_affinity = service->affinity;

		context->service.translated =
			balance_continue(has_affinity, service->flags) ||
			balance_choose(service->id, frontend_positions(context, service), has_affinity);
		return context->service.translated;
	}
	context->service.translated = true;
	packet->destination = tuple->destination = service->address;
	tuple->destination_port = service->port;
	return true;
}

/* Reverts `frontend_resolve`, so that the flow has the destination that is in the frame. */
static __always_inline void frontend_undo(struct context *context)
{
	struct packet *packet = &context->packet;

	packet->destination = packet->tuple.destination = context->service.frontend;
	packet->tuple.destination_port = context->service.frontend_port;
	context->service.translated = false;
	context->service.backend = 0;
	context->service.frontend.half[0] = context->service.frontend.half[1] = 0;
	context->service.frontend_port = 0;
}

/*
 * Rewrites a packet to a published port whose source address the container cannot reply to. The source becomes
 * `address` with a masquerade port. Returns 0 or a drop reason.
 */
static __always_inline int frontend_masquerade(struct __sk_buff *skb, struct context *context,
					       const struct addr *address)
{
	int reason = masquerade(skb, context, address);

	return reason ? reason
		      : rewrite_destination(skb, context, &context->service.frontend, context->service.frontend_port);
}

/*
 * Rewrites a packet of a client with a link-local address, which is valid only on its link: the container sees its
 * gateway as the client. Returns 0 or a drop reason.
 */
static __noinline int link_masquerade(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct device *device;
	__u32 ifindex;

	if (!context)
		return DROP_NO_CONFIGURATION;
	ifindex = destination_device(context);
	device = bpf_map_lookup_elem(&weir_device, &ifindex);
	return device ? frontend_masquerade(skb, context, &device->gateway6) : DROP_STALE_OR_UNROUTABLE;
}

/* Sends a reply to a client with a link-local address. Returns 0 or a drop reason. */
static __always_inline int deliver_link(struct __sk_buff *skb, struct context *context)
{
	int reason;

	if (context->stack.way != WAY_DIRECT)
		return deliver_output(skb, context);
	reason = ttl_decrement(skb, /* is6 */ true);
	if (reason)
		return reason;
	trace_forward(context, TRACE_TO_NETWORK);
	context->outcome.action = bpf_redirect_neigh(context->delivery.link, 0, 0, 0);
	return 0;
}
