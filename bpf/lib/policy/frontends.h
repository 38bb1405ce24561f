/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Applies the denials that go by the port which a client has used. Other rules see a connection only after its
 * translation: with `-p 2222:22`, one to port 2222 of the host is one to port 22 of a container. But the client may be
 * denied `host:2222`. So a connection through a frontend is also looked up with the frontend's port, and with a peer
 * that stands for all frontends of its kind. A connection to a service is also looked up with the two peers that stand
 * for the service's address and its name (policy/resolve/service-peer.ts).
 *
 * The proxy must likewise read the names that are denied on the frontend's port, besides the client's L7 rules for the
 * port behind it. The agent prepares a copy of that port's set with the names of all frontends. Its key has `group`
 * of the frontend's entry added to the protocol (policy/resolve/frontends.ts).
 */
#pragma once
#include "../context.h"

/* A set without a slot, so that the connection is dropped. The agent never uses this number. */
#define SET_MISSING 0xffff

static __always_inline bool is_other_machine(__u32 identity)
{
	return identity_is_world(identity) || identity == IDENTITY_REMOTE_NODE;
}

/* Whether the initiator has connected to a frontend. A connection to the outside has one as its source (outbound.h). */
static __always_inline bool uses_frontend(struct context *context)
{
	return context->service.translated &&
	       (context->service.is_virtual || !is_other_machine(responder_of(context)->identity));
}

/*
 * Returns the initiator's set with the denials of the frontend's port. `set` is what `set_find` has returned for the
 * other arguments. Changes `key`.
 */
static __always_inline __u16 frontend_set(struct context *context, struct policy_key *key, __u32 peer, __u32 class,
					  __u16 set)
{
	const __be16 port = key->port;
	const struct request_entry *outer;

	if (!uses_frontend(context))
		return set;
	key->port = context->service.frontend_port;
	outer = request_entry_of(key, PEER_FRONTEND);
	if (!outer)
		return set;
	if (!set || set == outer->far)
		return outer->far;
	key->port = port;
	key->protocol = IPPROTO_TCP + outer->group;
	return set_find(key, peer, class) ?: SET_MISSING;
}

/* Adds the denials for a peer of a service. 0 means that it has no such peer, and would be looked up as any peer. */
static __always_inline void service_consider(struct policy_key *key, __u32 peer, struct policy_result *result)
{
	key->peer = peer;
	if (peer)
		policy_consider(key, CONNECTION_FAR, result);
}

/* Adds the denials of the frontend's port to the initiator's verdict. */
__noinline int frontend_amend(__u32 subject)
{
	struct policy_key key = { .prefix_length = POLICY_PREFIX_FULL,
				  .subject = subject,
				  .direction = DIRECTION_EGRESS };
	struct context *context = context_get();
	const struct ipcache_entry *service;

	if (!context || !uses_frontend(context))
		return 0;
	key.generation = context->config.generation;
	key.peer = context->service.is_virtual ? PEER_SERVICE_PORT : PEER_HOST_PORT;
	key.protocol = context->packet.tuple.protocol;
	key.port = context->service.frontend_port;
	policy_consider(&key, CONNECTION_FAR, &context->policy.verdict);
	service = context->service.is_virtual ? ipcache_lookup(&context->service.frontend) : NULL;
	if (!service || !(service->flags & IPCACHE_SERVICE))
		return 0;
	service_consider(&key, service->range, &context->policy.verdict);
	service_consider(&key, service->announced, &context->policy.verdict);
	return 0;
}
