/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * The host firewall applies the user's rules to connections to the host itself. An nftables table enforces most of it.
 * This file decides on the flows that the table does not decide on: those from the host's containers to its processes,
 * and those from outside to published ports with `host-routing: direct`, where the BPF programs forward packets past
 * netfilter.
 *
 * The host's rules are in weir_policy like those of a container. Their subject is IDENTITY_HOST. The peer is the
 * client, and its "class" a wider group, such as all addresses outside.
 */
#pragma once
#include "../event.h"

/*
 * Whether a client outside reaches a published port of this host without passing netfilter. Clients that another host
 * relays (service/relay.h) do not count, because that host has checked them.
 */
static __always_inline bool bypasses_host_table(const struct context *context, const struct side *initiator)
{
	return context->service.translated && context->stack.way == WAY_DIRECT && !context->service.is_relayed &&
	       (identity_is_world(initiator->identity) || initiator->identity == IDENTITY_REMOTE_NODE);
}

/* Whether the client of the flow has the address of another host. */
static __always_inline bool client_is_other_host(const struct context *context)
{
	const struct tuple *tuple = &context->packet.tuple;

	return is_other_host(context->ct.reply ? &tuple->destination : &tuple->source);
}

/* Looks up the host's entries for the flow's initiator. As a global function, it is verified once. */
__noinline int host_lookup(__u32 peer, __u32 class, __u32 port)
{
	struct policy_key key = {
		.subject = IDENTITY_HOST, .peer = peer, .direction = DIRECTION_INGRESS, .port = port
	};
	struct context *context = context_get();

	if (!context)
		return 0;
	key.generation = context->config.generation;
	key.protocol = context->packet.tuple.protocol;
	policy_decide(&key, class, /* translated */ false, &context->scratch.host_verdict);
	/* a container of another host (`client_resolve`) belongs to the cluster too */
	key.peer = IDENTITY_UNMANAGED;
	if (class == IDENTITY_WORLD && client_is_other_host(context))
		policy_consider(&key, CONNECTION_FAR, &context->scratch.host_verdict);
	return 0;
}

/*
 * Decides on a flow to a port of the host. `peer` is the client's identity, and `class` is from `peer_class`. Returns 0
 * or a drop reason.
 */
__noinline int host_decide(__u32 peer, __u32 class, __u32 port)
{
	struct context *context = context_get();
	struct policy_result *verdict;

	if (!context)
		return DROP_NO_CONFIGURATION;
	host_lookup(peer, class, port);
	if (!context->scratch.host_verdict.reason)
		return 0;
	verdict = &context->policy.verdict;
	*verdict = context->scratch.host_verdict;
	verdict->reason = verdict->reason == DROP_POLICY_DENY ? DROP_HOST_POLICY_DENY : DROP_HOST_POLICY;
	if (context->config.flags & CONFIG_HOST_AUDIT) {
		verdict->audit = true;
		event_send(EVENT_WORD(EVENT_POLICY_VERDICT, verdict->reason, DIRECTION_INGRESS));
		return 0;
	}
	context->outcome.direction = DIRECTION_INGRESS;
	return verdict->reason;
}
