/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets a container run a tunnel without ports, such as GRE or ESP, to a machine outside, although it is masqueraded
 * behind the host's address. Masquerading normally tells containers apart by a port. Here only the protocol and the
 * remote address lead a reply back, so only one container at a time can use a protocol with a remote address. Its entry
 * in the map of masqueraded connections, weir_nat, has port 0. A second container's packets are dropped with
 * DROP_TUNNEL_IN_USE, and so are those of a protocol that the host itself uses.
 */
#pragma once
#include "../connection/nat.h"

/*
 * IP protocol -> 1, if the host itself has such tunnels. A container could receive and forge their packets.
 * @map tunnel protocols without ports, such as GRE, that the host itself uses, so that masqueraded containers may not
 * use them | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 8);
	__type(key, __u32);
	__type(value, __u32);
} weir_host_tunnel SEC(".maps");

/* Whether a flow has a protocol that is reserved for tunnels of the host. */
static __always_inline bool portless_is_reserved(const struct tuple *tuple)
{
	__u32 protocol = tuple->protocol;

	return is_portless(tuple->protocol) && bpf_map_lookup_elem(&weir_host_tunnel, &protocol);
}

/*
 * Checks a packet without ports that is to be masqueraded. It must not go to other hosts of the cluster: they trust
 * this host's address, and would unpack whatever the packet contains. Returns 0 or a drop reason.
 */
static __always_inline int portless_check(const struct context *context)
{
	if (context->destination.identity == IDENTITY_REMOTE_NODE)
		return DROP_FOREIGN_SENDER;
	return portless_is_reserved(&context->packet.tuple) ? DROP_TUNNEL_IN_USE : 0;
}

/* Claims the mapping for such a packet, with the addresses of the context's rewrite. Returns 0 or a drop reason. */
static __always_inline int portless_claim(const struct context *context)
{
	const int reason = portless_check(context);

	if (reason)
		return reason;
	if (!nat_claim(/* port */ 0, NAT_FREE))
		return DROP_TUNNEL_IN_USE;
	if (!addr_equal(&context->rewrite.new_address, &context->nat.address))
		nat_store(context, &context->rewrite.new_address, /* port */ 0);
	return 0;
}
