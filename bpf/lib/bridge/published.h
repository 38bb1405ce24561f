/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Docker hides some clients of its published ports. docker-proxy and hairpin NAT connect to the container from the
 * gateway's address, for IPv6 clients, for other containers and for the host's localhost. Such a "hidden" client may be
 * anybody, so it counts as the world, and never as the host.
 *
 * That must be no way around a deny. One between two containers is checked at the client, which still is known there
 * (`published_target`). A deny for addresses or hosts applies to all hidden clients (PEER_HIDDEN).
 */
#pragma once
#include "maps.h"

/* Whether a packet of one of the host's sockets may be from docker-proxy, for a client that is not the host. */
__noinline int socket_may_relay(void)
{
	const struct bridges *bridges = bridges_get();
	const struct context *context = context_get();
	const struct process *process;
	const struct service *frontend;
	struct service_key key = {};
	const __u64 *name, *relay;

	if (!context || !bridges)
		return true;
	key.address = context->packet.tuple.destination;
	key.port = context->packet.tuple.destination_port;
	key.protocol = context->packet.tuple.protocol;
	frontend = bpf_map_lookup_elem(&weir_published, &key);
	if (frontend && (addr_is_loopback4(&frontend->address) || addr_is_loopback6(&frontend->address)))
		return false;
	process = process_find(context->frame.socket);
	if (!process)
		return frontend != 0;
	name = (const __u64 *)process->command;
	relay = (const __u64 *)bridges->relay_command;
	return name[0] == relay[0] && name[1] == relay[1];
}

/* Makes a hidden client a part of the world. A container is never hidden at its own port. */
__noinline int client_hide(void)
{
	struct context *context = context_get();
	struct side *client;

	if (!context)
		return 0;
	client = context->ct.reply ? &context->destination : &context->source;
	if (client->container && client->container == context->bridge.container) {
		context->bridge.is_hidden = false;
		return 0;
	}
	context->bridge.is_counted = false;
	__builtin_memset(client, 0, sizeof(*client));
	client->identity = IDENTITY_WORLD;
	return 0;
}

/*
 * Returns the container behind the port of the host that the flow goes to, or NULL, and sets `port` to its own port.
 * Connections from weir's networks to weir's published ports are translated before policy, and do not get here.
 */
static __always_inline const struct endpoint *published_target(const struct context *context, __be16 *port)
{
	const struct tuple *tuple = &context->packet.tuple;
	struct service_key key = { .protocol = tuple->protocol };
	const struct endpoint *endpoint;
	const struct service *target;

	key.address = context->ct.reply ? tuple->source : tuple->destination;
	key.port = context->ct.reply ? tuple->source_port : tuple->destination_port;
	target = bpf_map_lookup_elem(&weir_published, &key) ?: bpf_map_lookup_elem(&weir_service, &key);
	if (!target) {
		key.address = addr_is4(&key.address) ? addr_from4(0) : (struct addr){};
		target = bpf_map_lookup_elem(&weir_published, &key) ?: bpf_map_lookup_elem(&weir_service, &key);
	}
	if (!target)
		return 0;
	*port = target->port;
	endpoint = bpf_map_lookup_elem(&weir_bridged, &target->address);
	return endpoint ?: bpf_map_lookup_elem(&weir_endpoint, &target->address);
}
