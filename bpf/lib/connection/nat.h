/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Chooses the source ports for masquerading (source NAT). Machines outside cannot reply to a container's private
 * address, so its packets get an address of the host, and a port (TCP, UDP) or id (ICMP echo) from a range that the
 * host itself never uses. The connection's entry (conntrack.h) stores the port, and a "mapping" in weir_nat
 * (translation.h) leads replies back to the container. Both expire at the same time. A port only has to be unique for
 * one remote address and port. `nat_choose_port` is the entry point.
 *
 * Normally netfilter masquerades. The programs do it only for connections that bypass the host's network stack
 * (`host-routing: direct`), and for clients whose address a container cannot reply to, such as 127.0.0.1. `context` is
 * the state of the current packet: `context->nat` has the address and port that the connection had before this packet,
 * and `context->rewrite` gets the new ones. Times are in ticks of 1.07 s.
 */
#pragma once
#include "../policy/verdict.h"

/* Whether the device is a bridge of the host. These are in weir_uplink without an address. */
static __always_inline bool uplink_is_bridge(const struct uplink *uplink)
{
	return addr_is_none(&uplink->ip4) && addr_is_none(&uplink->ip6);
}

/* Ports that one call of nat_search tries. */
#define NAT_TRIES 32

/*
 * Values of `slack` for `nat_claim`, in ticks: a port can be taken if its mapping expires within this time. NAT_FREE
 * takes only ports without a mapping, or with an expired one.
 */
#define NAT_FREE 0
/* Also takes the port of a connection that is closing, or of a request that has had no further packet for 20 s. */
#define NAT_CLOSING (CT_TICKS_CLOSING + 1)
/* Also takes the port of an incomplete TCP handshake. That is safe, because TCP ignores the reply to another SYN. */
#define NAT_UNANSWERED (CT_TICKS_SYN + 1)

/*
 * Whether the port in `key` is a published port of another container than `container`. It must not become a masquerade
 * port then, because the clients of that port would reach the wrong container.
 */
static __always_inline bool nat_is_published(const struct nat_key *key, const struct addr *container)
{
	const struct service *service =
		service_find(&key->local, key->local_port, key->protocol, /* has_own_ports */ false);

	return service && !addr_equal(&service->address, container);
}

/*
 * Claims a masquerade port for the connection. Succeeds if the connection already has it, or if its mapping expires
 * within `slack` ticks. Returns whether it succeeded; the port is then in the context's rewrite.
 */
__noinline int nat_claim(__u32 port, __u32 slack)
{
	struct context *context = context_get();
	struct nat_entry wanted = {}, *entry;
	const struct tuple *tuple;
	struct nat_key key = {};

	if (!context)
		return false;
	tuple = &context->packet.tuple;
	context->rewrite.new_port = bpf_htons(port);
	key.remote = tuple->destination;
	key.local = context->rewrite.new_address;
	key.remote_port = tuple->destination_port;
	key.local_port = context->rewrite.new_port;
	key.protocol = tuple->protocol;
	if (key.local_port != context->nat.port && nat_is_published(&key, &tuple->source))
		return false;
	wanted.address = tuple->source;
	wanted.port = tuple->source_port;
	wanted.expires = context->ct.expires;
	entry = bpf_map_lookup_elem(&weir_nat, &key);
	if (!entry)
		return bpf_map_update_elem(&weir_nat, &key, &wanted, BPF_NOEXIST) == 0;
	if (entry->port == wanted.port && addr_equal(&entry->address, &wanted.address)) {
		if (entry->expires != wanted.expires)
			entry->expires = wanted.expires;
		return true;
	}
	return entry->expires < tick_now() + slack && bpf_map_update_elem(&weir_nat, &key, &wanted, BPF_EXIST) == 0;
}

/* Whether the connection needs a masquerade port below 1024, because the container uses such a port itself. */
static __always_inline bool nat_is_reserved(const struct tuple *tuple)
{
	return !is_icmp(tuple->protocol) && bpf_ntohs(tuple->source_port) < 1024;
}

/*
 * Tries NAT_TRIES ports of the masquerade range. They depend on the container's address and port alone, so that
 * connections to different remote ends get the same port, as peer-to-peer programs need it. With `is_random`, the
 * search starts at a random port instead. Returns whether a port was claimed. The loop is unrolled because Linux 6.1
 * and older refuse some of the loops that clang generates.
 */
__noinline int nat_search(__u32 is_random, __u32 slack)
{
	const struct config *config = config_get();
	const struct context *context = context_get();
	const struct tuple *tuple;
	__u32 start, step, low, range;

	if (!context || !config)
		return false;
	tuple = &context->packet.tuple;
	low = config->nat_low;
	range = config->nat_high - config->nat_low + 1;
	if (nat_is_reserved(tuple)) {
		low = RESERVED_LOW;
		range = RESERVED_HIGH - RESERVED_LOW + 1;
	}
	start = is_random ? bpf_get_prandom_u32() : hash_mix(hash_address(&tuple->source) ^ tuple->source_port << 15);
	/* Step through the range with a stride, because consecutive ports are often in use together. */
	step = start >> 16 | 1;
#pragma unroll
	for (int i = 0; i < NAT_TRIES; i++)
		if (nat_claim(low + (start + i * step) % range, slack))
			return true;
	return false;
}

/*
 * Claims the port that the container itself uses, if it is in a masquerade range. Protocols in which both ends use a
 * fixed port need that, for example SIP.
 */
static __always_inline bool nat_keep(const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;

	/* an ICMP id is no port, and the host's own pings may have the same */
	return !is_icmp(tuple->protocol) && is_masquerade_port(tuple->source_port) &&
	       nat_claim(bpf_ntohs(tuple->source_port), NAT_FREE);
}

/*
 * Chooses the masquerade port of the connection. Reads the addresses of the context's rewrite and sets its new port.
 * The number of tries is limited, because packets from outside can cause a search. So it can fail while ports are free;
 * a retransmitted packet then tries other random ports. Returns 0 or a drop reason.
 */
static __always_inline int nat_choose_port(const struct context *context)
{
	if (context->nat.port && nat_claim(bpf_ntohs(context->nat.port), NAT_FREE))
		return 0;
	if (nat_keep(context) || nat_search(/* is_random */ false, NAT_FREE) ||
	    nat_search(/* is_random */ true, NAT_FREE) ||
	    nat_search(/* is_random */ true,
		       context->packet.tuple.protocol == IPPROTO_TCP ? NAT_UNANSWERED : NAT_CLOSING))
		return 0;
	return DROP_NO_MASQUERADE_PORT;
}

/* Returns the active mapping for a reply, or NULL. Not inlined, so that its key is not on the stack during the verdict. */
static __noinline struct nat_entry *nat_find(const struct tuple *tuple)
{
	struct nat_key key = nat_key_of(tuple);
	struct nat_entry *entry = bpf_map_lookup_elem(&weir_nat, &key);

	return entry && entry->expires >= tick_now() ? entry : 0;
}

/*
 * Stores the masquerade address and port in the connection entry, and deletes the entry's former mapping if that
 * differs.
 */
static __always_inline void nat_store(const struct context *context, const struct addr *address, __be16 port)
{
	struct ct_entry *entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);

	if (!entry)
		return;
	if (!addr_is_none(&entry->nat_address) &&
	    (entry->nat_port != port || !addr_equal(&entry->nat_address, address)))
		table_release(/* is_replaced */ false);
	entry->nat_address = *address;
	entry->nat_port = port;
}

/* Whether the connection now leaves by another device. An ICMP error may have another route than its connection. */
static __always_inline bool nat_has_moved(const struct context *context, __u32 ifindex)
{
	return context->nat.device && context->nat.device != ifindex && !context->packet.is_error;
}

/* Stores the device by which the connection leaves in its entry. */
__noinline int nat_store_device(__u32 ifindex)
{
	const struct context *context = context_get();
	struct ct_entry *entry;

	if (!context || context->packet.is_error)
		return 0;
	entry = bpf_map_lookup_elem(&weir_ct, &context->ct.key);
	if (entry)
		entry->nat_device = ifindex;
	return 0;
}
