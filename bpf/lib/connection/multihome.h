/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Makes UDP servers work in "multihomed" containers, which are on several networks and so have several addresses. A
 * socket that is not bound to an address replies from the address of the route to the client. That may differ from the
 * address to which the client has sent, and the client's kernel would drop the reply. So weir_multihome stores which
 * address each client uses, and the programs write that address into the source of the replies.
 *
 * For example, a DNS server has 10.210.0.3 and 10.210.1.3. A client outside reaches the first address through a
 * published port, but the container's default route has the second one. `multihome_track` stores 10.210.0.3 for the
 * query, and `multihome_reply` puts it into the answer.
 *
 * TCP does not need this. Neither do clients on a network of the container, because the route to them has the address
 * that they use.
 */
#pragma once
#include "../packet/fragment.h"
#include "../packet/rewrite.h"

/*
 * @map UDP client of a container with several addresses → the address to which it has sent, which replies get as their
 * source | programs | pinned
 */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4096);
	__type(key, struct nat_key);
	__type(value, struct nat_entry);
} weir_multihome SEC(".maps");

/* Returns an address that no host can have, as map key for a container: ff00::/8 with the container's number. */
static __always_inline struct addr multihome_key(__u32 container)
{
	struct addr name = { .word = { bpf_htonl(0xff000000), 0, 0, container } };

	return name;
}

/* Stores the container address that the client of a new flow uses. */
__noinline int multihome_store(void)
{
	struct context *context = context_get();
	struct nat_entry entry = {};
	const struct tuple *tuple;
	struct nat_key key = {};

	if (!context)
		return 0;
	tuple = &context->packet.tuple;
	key.remote = tuple->source;
	key.local = multihome_key(context->destination.container);
	key.remote_port = context->ct.mapped_port ? context->ct.mapped_port : tuple->source_port;
	key.local_port = tuple->destination_port;
	key.protocol = tuple->protocol;
	entry.address = tuple->destination;
	entry.port = tuple->destination_port;
	entry.expires = tick_now() + CT_TICKS_REPLIED;
	bpf_map_update_elem(&weir_multihome, &key, &entry, BPF_ANY);
	return 0;
}

/*
 * Calls `multihome_store` if the packet opens a UDP flow to a container on several networks. Call it for each admitted
 * packet to a container.
 */
static __always_inline void multihome_track(const struct context *context)
{
	if ((context->destination.flags & ENDPOINT_MULTIHOMED) && context->ct.state == CT_NEW &&
	    context->packet.tuple.protocol == IPPROTO_UDP)
		multihome_store();
}

/*
 * Looks up which address the client has used, for a datagram that the container sends to that client. Returns NULL if
 * nothing has to change: no address is stored, the stored one is already the source, or the datagram matches a tracked
 * connection with the source that it has.
 */
static __always_inline struct nat_entry *multihome_find(const struct context *context)
{
	struct tuple asked = context->packet.tuple;
	struct nat_entry *entry;
	struct nat_key client;
	struct ct_key key;

	ct_key_of(&asked, &key);
	if (context->packet.is_error || bpf_map_lookup_elem(&weir_ct, &key))
		return 0;
	/* Reverse the tuple, because the key is that of the client's request. */
	asked.source = context->packet.destination;
	asked.source_port = context->packet.tuple.destination_port;
	asked.destination = multihome_key(context->source.container);
	asked.destination_port = context->packet.tuple.source_port;
	client = nat_key_of(&asked);
	entry = bpf_map_lookup_elem(&weir_multihome, &client);
	return entry && entry->expires >= tick_now() && !addr_equal(&entry->address, &context->packet.source) ? entry
													      : 0;
}

/*
 * Rewrites the source of a container's datagram to the address that the client uses. Afterwards the context has that
 * address as the source. Returns 0 or a drop reason.
 */
static __noinline int multihome_reply(struct __sk_buff *skb)
{
	struct context *context = context_get();
	const struct endpoint *owner;
	struct nat_entry *entry;
	struct packet *packet;

	if (!context)
		return DROP_NO_CONFIGURATION;
	entry = multihome_find(context);
	if (!entry)
		return 0;
	owner = bpf_map_lookup_elem(&weir_endpoint, &entry->address);
	if (!owner || owner->container != context->source.container)
		return 0;
	packet = &context->packet;
	entry->expires = tick_now() + CT_TICKS_REPLIED;
	/* later fragments still have the old source */
	fragment_store(packet, &packet->destination, packet->tuple.destination_port);
	context->rewrite.old_address = packet->source;
	context->rewrite.new_address = entry->address;
	context->rewrite.old_port = context->rewrite.new_port = packet->tuple.source_port;
	context->rewrite.is_source = true;
	packet->source = packet->tuple.source = entry->address;
	side_of_endpoint(owner, &context->source);
	return rewrite_apply(skb);
}
