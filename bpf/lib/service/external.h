/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lets containers reach a service on an "external address": a further address of the service besides its virtual IP,
 * such as an external IP of a Kubernetes Service. Only the service's ports on that address lead to its backends. The
 * address may belong to another host or machine, which must stay reachable on all other ports. So it cannot be marked
 * as a service's address in weir_ipcache, the map that classifies addresses, and this file looks up address and port
 * instead. Clients outside are translated by netfilter.
 */
#pragma once
#include "../connection/nat.h"
#include "service.h"

/*
 * Whether the packet is for a service's port on an external address, or is the reply on a hairpin connection, with
 * which a backend has reached itself through such a port.
 */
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

/*
 * Whether `external_matches` applies to the packet. Call it after the destination is resolved. Hosts without external
 * addresses do no lookup.
 */
static __always_inline bool is_for_external(const struct context *context)
{
	return (context->config.flags & CONFIG_EXTERNAL) && !is_container(&context->destination) &&
	       !(context->destination.ipcache_flags & IPCACHE_SERVICE) && external_matches();
}
