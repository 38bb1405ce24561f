/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Connections that another host relays from its published port to a backend of this host (see relay.h). */
#pragma once
#include "../context.h"
#include "../overlay/node.h"

static __always_inline bool is_relayed(const struct context *context)
{
	return context->service.is_relayed;
}

/*
 * Returns the identity of a relayed client that has an address of this host. Anyone may have sent the packet to the other
 * host, so it gets the identity that it has there.
 */
static __always_inline __u32 relayed_host_identity(const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;
	const struct node *node = bpf_map_lookup_elem(&weir_node, &context->service.relay);

	return node && addr_equal(&node->own_address, context->ct.reply ? &tuple->destination : &tuple->source)
		       ? IDENTITY_REMOTE_NODE
		       : IDENTITY_WORLD;
}
