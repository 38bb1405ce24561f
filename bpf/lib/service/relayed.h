/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * A client can reach a service's backend on this host through a published port of another host. That host forwards
 * ("relays") the packets through the tunnel with the client's address (relay.h). This file has the checks on the
 * backend's host. weir_relayed lists the ports that take relayed connections, so that another host cannot relay clients
 * to any other port. And a relayed client never counts as this host itself, whatever its address is.
 */
#pragma once
#include "../context.h"
#include "../overlay/node.h"
#include "service.h"

enum relayed_flag {
	RELAYED_PUBLISHED = 1, /* always set */
	RELAYED_FLOATING = 2,  /* a floating address leads to the backend (move.h) */
};

/*
 * Addresses and ports of this host's backends of published services. The value is enum relayed_flag.
 * @map addresses and ports of this host's backends to which other hosts may forward the clients of their published
 * ports and floating addresses | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 8192);
	__type(key, struct service_key);
	__type(value, __u32);
} weir_relayed SEC(".maps");

/* Returns the flags of the flow's destination if it is in weir_relayed, else NULL. */
static __always_inline const __u32 *relayed_find(const struct tuple *tuple)
{
	const struct service_key key = {
		.address = tuple->destination,
		.port = tuple->destination_port,
		.protocol = tuple->protocol,
	};

	return bpf_map_lookup_elem(&weir_relayed, &key);
}

static __always_inline bool is_relayed(const struct context *context)
{
	return context->service.is_relayed;
}

/*
 * Returns the identity of a relayed client that has an address of this host. Anyone may have sent such a packet to the
 * relay, so the client never gets IDENTITY_HOST. It gets the identity that the address has on the relay: a remote node
 * for this host's tunnel address, else the world.
 */
static __always_inline __u32 relayed_host_identity(const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;
	const struct node *node = bpf_map_lookup_elem(&weir_node, &context->service.relay);

	return node && addr_equal(&node->own_address, context->ct.reply ? &tuple->destination : &tuple->source)
		       ? IDENTITY_REMOTE_NODE
		       : IDENTITY_WORLD;
}
