/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Ports of services on external addresses, for containers. Such an address may belong to another host or machine, so it
 * keeps its entry in weir_ipcache, and its other ports lead there. netfilter translates the clients outside.
 */
#pragma once
#include "../connection/nat.h"
#include "service.h"

/* Whether the packet is for such a port, or is the reply to a container that has reached itself by one. */
__noinline int external_matches(void)
{
	const struct context *context = context_get();
	const struct service *service;
	struct service_key key = {};

	if (!context)
		return false;
	key.address = context->packet.destination;
	key.port = context->packet.tuple.destination_port;
	key.protocol = context->packet.tuple.protocol;
	service = bpf_map_lookup_elem(&weir_service, &key);
	if (service)
		return service->flags & SERVICE_EXTERNAL;
	return nat_find(&context->packet.tuple) ? true : false;
}

/* Call it with the resolved destination. Hosts without external addresses look nothing up. */
static __always_inline bool is_for_external(const struct context *context)
{
	return (context->config.flags & CONFIG_EXTERNAL) && !is_container(&context->destination) &&
	       !(context->destination.ipcache_flags & IPCACHE_SERVICE) && external_matches();
}
