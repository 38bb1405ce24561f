/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * If a container opens a connection to a machine outside from a port that is published, the connection leaves from the
 * published port instead of a masquerade port. So the remote end sees the port on which it can reach the
 * container. For example, with `-p 6000:5000/udp`, a datagram from the container's port 5000 leaves from the host's
 * port 6000.
 *
 * The programs do this only with `host-routing: direct`, where they translate addresses instead of netfilter. The
 * published address and port are the connection's "frontend", and weir_frontend finds them by the container's port.
 */
#pragma once
#include "../context.h"
#include "service.h"

/*
 * Whether packets to the world can have a published address as their source: it is 0.0.0.0 or ::, which stand for all
 * addresses, or it belongs to the default uplink. Any other address may not fit the device by which the packets leave.
 */
static __always_inline bool is_default_source(const struct addr *address)
{
	const struct config *config = config_get();
	const struct uplink *uplink;
	__u32 ifindex;

	if (addr_is_none(address) || !config)
		return true;
	ifindex = config->uplink;
	uplink = bpf_map_lookup_elem(&weir_uplink, &ifindex);
	return uplink && (addr_equal(address, &uplink->ip4) || addr_equal(address, &uplink->ip6));
}

/* Whether the packet's source port is published on all addresses of the host. */
__noinline int frontend_is_everywhere(void)
{
	const struct context *context = context_get();
	const struct service *frontend;
	struct service_key key = {};

	if (!context)
		return false;
	key.address = context->packet.tuple.source;
	key.port = context->packet.tuple.source_port;
	key.protocol = context->packet.tuple.protocol;
	frontend = bpf_map_lookup_elem(&weir_frontend, &key);
	return frontend && addr_is_none(&frontend->address);
}

/* Sets the frontend of a new connection, if a container opens it to the world from a published port. */
__noinline int frontend_adopt(void)
{
	struct context *context = context_get();
	const struct service *frontend;
	struct service_key key = {};

	/* without masquerading, connections keep the container's address */
	if (!context || context->service.translated || !context->source.endpoint || context->destination.endpoint ||
	    (context->source.flags & ENDPOINT_ROUTED) ||
	    (context->destination.ipcache_flags & (IPCACHE_REMOTE | IPCACHE_NATIVE)) ||
	    context->destination.identity == IDENTITY_HOST || becomes_ipv6(&context->packet))
		return 0;
	key.address = context->packet.tuple.source;
	key.port = context->packet.tuple.source_port;
	key.protocol = context->packet.tuple.protocol;
	frontend = bpf_map_lookup_elem(&weir_frontend, &key);
	if (!frontend || !is_default_source(&frontend->address))
		return 0;
	context->service.translated = true;
	context->service.frontend = frontend->address;
	context->service.frontend_port = frontend->port;
	return 0;
}
