/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Decides whether the user's rules allow a connection. Both ends have a say: the egress rules of the "initiator", which
 * opens the connection, and the ingress rules of the "responder". This host evaluates only the ends that are its own
 * containers, which have an `endpoint` number. `flow_decide` is the entry point, and verdict.h caches its result.
 *
 * Rules refer to the identities of containers, of the host, or of addresses outside ("the world"). For example, web ->
 * db:5432 needs an egress lookup with subject web and peer db, and an ingress lookup with subject db and peer web. A
 * `side` is what is known about one end (context.h).
 */
#pragma once
#include "../service/balance.h"
#include "../bridge/published.h"
#include "../event.h"
#include "../network/options.h"
#include "copies.h"
#include "frontends.h"
#include "host.h"
#include "named.h"

/* Whether policy denials of this side are only logged (audit mode). */
static __always_inline bool is_audited(const struct context *context, const struct side *side)
{
	return (context->config.flags & CONFIG_AUDIT) || (side->flags & ENDPOINT_AUDIT);
}

/*
 * Returns the class of the peer: a wider group than its identity, for which the policy map may have an entry too. The
 * class is NETWORK if the initiator is on the network of the address that it connects to: a container on two networks
 * accepts on each address only that address's network. For another host it is the CIDR of the policy that contains its
 * address.
 */
static __always_inline __u32 peer_class(const struct side *initiator, const struct side *responder,
					const struct side *peer)
{
	if (identity_is_world(peer->identity))
		return IDENTITY_WORLD;
	if (peer->identity == IDENTITY_REMOTE_NODE)
		return peer->range;
	return groups_include(initiator->groups, responder->network) ? PEER_NETWORK : PEER_ANY;
}

/*
 * Returns the flow's destination port for the policy lookup. For ICMP this is the type of the first message, which is
 * echo unless `message` is set.
 */
static __always_inline __be16 policy_port(const struct tuple *tuple, bool reply)
{
	if (!is_icmp(tuple->protocol))
		return reply ? tuple->source_port : tuple->destination_port;
	if (tuple->message)
		return bpf_htons(tuple->message);
	return bpf_htons(tuple->protocol == IPPROTO_ICMP ? ICMP_ECHO : ICMP6_ECHO);
}

/* Looks up the policy of one side. As a global function, it is verified once, not for each kind of peer and port. */
__noinline int side_lookup(__u32 direction, __u32 subject, __u32 peer, __u32 class, __u32 port)
{
	struct policy_key key = { .subject = subject, .peer = peer, .direction = direction, .port = port };
	struct context *context = context_get();

	if (!context)
		return 0;
	key.generation = context->config.generation;
	key.protocol = context->packet.tuple.protocol;
	policy_decide(&key, class, context->policy.is_published, &context->policy.verdict);
	return 0;
}

/* Returns the number of one side's L7 rules (l7/sets.h). As a global function, it is verified once. */
__noinline int side_set(__u32 direction, __u32 subject, __u32 peer, __u32 class)
{
	struct policy_key key = { .prefix_length = POLICY_PREFIX_FULL, .subject = subject, .direction = direction };
	struct context *context = context_get();
	__u16 set;

	if (!context)
		return 0;
	key.generation = context->config.generation;
	key.protocol = IPPROTO_TCP;
	key.port = policy_port(&context->packet.tuple, context->ct.reply);
	set = set_find(&key, peer, class);
	return direction == DIRECTION_EGRESS ? frontend_set(context, &key, peer, class, set) : set;
}

/*
 * Corrects the verdict of one side on Docker's bridges. weir's own default denials, such as that of cloud metadata, hold
 * there only beside other rules. A hidden client is also denied if it could be one that a rule denies, and is
 * allowed by the entity `hidden`.
 */
__noinline int bridged_amend(__u32 direction, __u32 subject)
{
	struct policy_key key = {
		.prefix_length = POLICY_PREFIX_FULL, .subject = subject, .peer = PEER_HIDDEN, .direction = direction
	};
	struct context *context = context_get();

	if (!context)
		return 0;
	if (context->policy.verdict.reason && identity_is_open(subject, direction))
		context->policy.verdict = (struct policy_result){ .match = MATCH_ALL };
	if (!context->bridge.is_hidden)
		return 0;
	key.generation = context->config.generation;
	key.protocol = context->packet.tuple.protocol;
	key.port = policy_port(&context->packet.tuple, context->ct.reply);
	policy_consider(&key, CONNECTION_PUBLISHED_FAR, &context->policy.verdict);
	return 0;
}

/*
 * Evaluates the policy of one side for the flow, in the direction of its first packet, and emits the verdict. Returns
 * 0 or a drop reason.
 */
__noinline int side_decide(__u32 direction)
{
	struct context *context = context_get();
	const struct side *initiator, *responder, *subject, *peer;
	__u32 class;

	if (!context)
		return DROP_NO_CONFIGURATION;
	initiator = initiator_of(context);
	responder = responder_of(context);
	subject = direction == DIRECTION_EGRESS ? initiator : responder;
	peer = direction == DIRECTION_EGRESS ? responder : initiator;
	/* On its bridges, Docker isolates the networks. So the default isolation lets all pass, as for a published port. */
	context->policy.is_published = context->packet.tuple.scope ||
				       (context->service.translated && !context->service.is_virtual) ||
				       flow_is_direct();
	/*
	 * The default isolation lets a client reach all published ports. That would let a container on internal
	 * networks out.
	 */
	if (direction == DIRECTION_EGRESS && (initiator->flags & ENDPOINT_NO_WORLD))
		context->policy.is_published = false;
	class = peer_class(initiator, responder, peer);
	if (context->config.proxy && context->packet.tuple.protocol == IPPROTO_TCP &&
	    side_set(direction, subject->identity, peer->identity, class))
		context->policy.is_proxied = true;
	side_lookup(direction, subject->identity, peer->identity, class,
		    policy_port(&context->packet.tuple, context->ct.reply));
	if (context->delivery.is_copy)
		copy_amend(direction, subject->identity, class, context->packet.tuple.destination_port);
	if (context->packet.tuple.scope)
		bridged_amend(direction, subject->identity);
	if (direction == DIRECTION_EGRESS && context->service.translated)
		frontend_amend(subject->identity);
	if (!context->policy.verdict.reason && (context->policy.verdict.authentication & AUTHENTICATION_REQUIRED))
		authentication_check();
	context->policy.verdict.audit = context->policy.verdict.reason && is_audited(context, subject);
	/* Policy decides on every copy of a multicast packet, so only some of the allowed ones are reported. */
	if (context->policy.verdict.reason || !context->delivery.is_copy ||
	    copy_is_due(direction, subject->endpoint, context->packet.tuple.destination_port))
		event_send(EVENT_WORD(EVENT_POLICY_VERDICT, context->policy.verdict.reason, direction));
	if (context->policy.verdict.audit) {
		context->policy.audited |= direction == DIRECTION_EGRESS ? CT_AUDIT_SOURCE : CT_AUDIT_DESTINATION;
		return 0;
	}
	/* count the drop in the direction of the policy that denied it */
	if (context->policy.verdict.reason)
		context->outcome.direction = direction;
	return context->policy.verdict.reason;
}

/*
 * Whether one end has only internal networks and the other one is outside. Other hosts can connect to containers on such
 * networks, as their own host can, but not the reverse.
 */
static __always_inline bool is_internal(const struct side *initiator, const struct side *responder)
{
	if (responder->flags & ENDPOINT_NO_WORLD)
		return identity_is_world(initiator->identity);
	return (initiator->flags & ENDPOINT_NO_WORLD) &&
	       (identity_is_world(responder->identity) || responder->identity == IDENTITY_REMOTE_NODE);
}

/*
 * Whether `peer` is a container of another cluster, and `own` is not on a network that is visible to other clusters (a
 * mesh network). No rule can allow such a flow.
 */
static __always_inline bool is_outside_mesh(const struct side *peer, const struct side *own)
{
	return peer->identity >= IDENTITY_MESH && !(own->flags & ENDPOINT_MESH);
}

/* Whether a Service or a published port has led a pod to itself. In Kubernetes, no policy applies to that. */
static __always_inline bool is_pod_hairpin(const struct context *context)
{
	return (context->source.flags & ENDPOINT_POD) && context->service.translated &&
	       context->source.container == context->destination.container;
}

/*
 * Evaluates the initiator's egress rules for the final destination, if the responder is a container that routes the
 * packet on (router.h). Returns 0 or a drop reason.
 */
static __always_inline int behind_decide(struct context *context)
{
	struct side *responder = context->ct.reply ? &context->source : &context->destination;
	const __u32 identity = responder->identity;
	int reason;

	/* Here `range` is the identity of the address behind the router. */
	responder->identity = responder->range;
	reason = side_decide(DIRECTION_EGRESS);
	responder->identity = identity;
	return reason;
}

/*
 * Evaluates the host firewall, if its nftables table does not decide on this flow (host.h). Returns 0 or a drop reason.
 */
static __always_inline int host_side_decide(const struct context *context, const struct side *initiator,
					    const struct side *responder)
{
	if (initiator->endpoint && responder->identity == IDENTITY_HOST)
		return host_decide(initiator->identity, initiator->identity == IDENTITY_INIT ? PEER_ANY : PEER_NETWORK,
				   policy_port(&context->packet.tuple, context->ct.reply));
	if (!bypasses_host_table(context, initiator))
		return 0;
	return host_decide(initiator->identity, peer_class(initiator, responder, initiator),
			   context->service.frontend_port);
}

/*
 * Applies the deny rules between a container and the one behind the port of the host to which it connects
 * (bridge/published.h). Returns 0 or a drop reason.
 */
__noinline int published_decide(void)
{
	struct context *context = context_get();
	const struct endpoint *server;
	const struct side *client;
	__be16 port = 0;
	__u32 class;

	if (!context)
		return DROP_NO_CONFIGURATION;
	server = published_target(context, &port);
	if (!server || (context->config.flags & CONFIG_AUDIT))
		return 0;
	client = initiator_of(context);
	class = groups_include(client->groups, server->network) ? PEER_NETWORK : PEER_ANY;
	context->scratch.host_verdict = context->policy.verdict;
	side_lookup(DIRECTION_EGRESS, client->identity, server->identity, class, port);
	if (context->policy.verdict.reason == DROP_POLICY_DENY && !(client->flags & ENDPOINT_AUDIT))
		return DROP_POLICY_DENY;
	side_lookup(DIRECTION_INGRESS, server->identity, client->identity, class, port);
	if (context->policy.verdict.reason == DROP_POLICY_DENY && !(server->flags & ENDPOINT_AUDIT)) {
		context->outcome.direction = DIRECTION_INGRESS;
		return DROP_POLICY_DENY;
	}
	context->policy.verdict = context->scratch.host_verdict;
	return 0;
}

/* Evaluates the policies of both sides for a flow, whichever of them sent this packet. Returns 0 or a drop reason. */
__noinline int flow_decide(void)
{
	struct context *context = context_get();
	const struct side *initiator, *responder;
	int reason = 0;

	if (!context)
		return DROP_NO_CONFIGURATION;
	initiator = initiator_of(context);
	responder = responder_of(context);
	if (!initiator->identity || !responder->identity)
		return DROP_INVALID_IDENTITY;
	if (is_outside_mesh(initiator, responder) || is_outside_mesh(responder, initiator))
		return DROP_NOT_IN_MESH;
	if (is_internal(initiator, responder) || flow_is_isolated())
		return DROP_INTERNAL_NETWORK;
	if (is_pod_hairpin(context))
		return 0;
	if (initiator->endpoint)
		reason = side_decide(DIRECTION_EGRESS);
	if (!reason && initiator->endpoint && responder->identity == IDENTITY_HOST)
		reason = published_decide();
	/* The packets of Docker's bridges pass the table of the host firewall. */
	if (!reason && (context->config.flags & CONFIG_HOST_POLICY) && !context->packet.tuple.scope)
		reason = host_side_decide(context, initiator, responder);
	if (!reason && responder->endpoint && responder->range)
		reason = behind_decide(context);
	if (!reason && responder->endpoint)
		reason = side_decide(DIRECTION_INGRESS);
	return reason;
}
