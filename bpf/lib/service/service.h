/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Frontends: addresses and ports that lead to containers. They are published ports of the host, or belong to a
 * service, which has an address of its own. A frontend has one container, or several backends (see balance.h).
 *
 * This file has the maps that lead from a frontend to its containers, which the agent writes. For example, `-p 8080:80`
 * gives weir_service the key 0.0.0.0:8080/TCP, whose value has the container's address and port 80. For a service, the
 * value names a list in weir_backend instead. Each new connection picks a position in that list.
 */
#pragma once
#include "../policy/ipcache.h"

/* A frontend. The addresses 0.0.0.0 and :: stand for all addresses of the host in that family. */
struct service_key {
	struct addr address;
	__be16 port; /* with protocol 0: every port of a service's own address */
	__u8 protocol;
	__u8 unused[5];
};

enum service_flag {
	SERVICE_BALANCED = 1,	/* the backends are in weir_backend; `address` only specifies their family */
	SERVICE_KUBERNETES = 2, /* a Service of Kubernetes; `isKubernetes` in balanced-port.ts */
	SERVICE_EXTERNAL = 4,	/* the address need not be the host's (external.h) */
	SERVICE_MESH = 8,	/* the backends are in other clusters, and only for containers */
};

struct service {
	struct addr address; /* of the container */
	__be16 port;	     /* of the container; if balanced, the number of positions for backends on other hosts */
	__u8 flags;	     /* enum service_flag */
	__u8 unused;
	__u32 id;	/* if balanced: `service` in the keys of its positions in weir_backend */
	__u32 slots;	/* number of entries in weir_backend */
	__u32 affinity; /* time for which a client keeps its backend, in ticks; 0 = none */
};

/* Returns the number of positions for "near" backends, those of this host. Those on other hosts have the last positions. */
static __always_inline __u32 service_near_positions(const struct service *service)
{
	return service->slots - bpf_ntohs(service->port);
}

/*
 * Returns `service_near_positions`, or the number of all positions if this host has no backend or the service is from
 * Kubernetes, which does not prefer local backends.
 */
static __always_inline __u32 service_nearest_positions(const struct service *service)
{
	const __u32 near = service_near_positions(service);

	return near && !(service->flags & SERVICE_KUBERNETES) ? near : service->slots;
}

/*
 * A published port needs an entry for IPv4 and one for IPv6, so 16,384 ports fit.
 * @map published port or port of a service → its container, or the number of its list of backends in `weir_backend` |
 * agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit services | ports of services and published ports, counted together; a port with both IPv4 and IPv6
	 * counts twice | A further port is refused (MAP_FULL). | bpf-map-size: service=N
	 */
	__uint(max_entries, 32768);
	__type(key, struct service_key);
	__type(value, struct service);
} weir_service SEC(".maps");

/*
 * The reverse of weir_service: address and port of a container -> published address and port, both of the same family.
 * If a port is published more than once, this is the first one. 0.0.0.0 and :: stand for the address of the route's
 * uplink.
 * @map port of a container → the port under which it is published, so that with `host-routing: direct` a connection
 * that the container opens from that port leaves from the published one | agent | rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__uint(max_entries, 32768);
	__type(key, struct service_key);
	__type(value, struct service);
} weir_frontend SEC(".maps");

/*
 * Position of a service -> backend. A backend has as many positions as its weight, and only backends that take new
 * connections have any. Positions never change while a service refers to them: a change of backends has a new id. With
 * service 0, the position is the number of a backend that takes new connections.
 */
struct backend_key {
	__u32 service;
	__u32 slot; /* the position; map migration goes by this name */
};

struct backend {
	struct addr address;
	__be16 port;  /* 0 = the port that the client uses */
	__u16 number; /* identifies the backend on this host, whatever its positions are */
};

/*
 * @map list of a service's backends, and a position in that list → address and port of the backend | agent |
 * rebuilt
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	/*
	 * @limit services | entries for the backends of all services; a backend takes one entry, plus as many as its
	 * weight for each address family | The change that needs more entries is refused (MAP_FULL). | bpf-map-size:
	 * backend=N
	 */
	__uint(max_entries, 32768);
	__type(key, struct backend_key);
	__type(value, struct backend);
} weir_backend SEC(".maps");

/* Returns the backend in a position of a service, or NULL. With service 0, `position` is the backend's number instead. */
static __always_inline const struct backend *backend_find(__u32 service, __u32 position)
{
	struct backend_key key = { .service = service, .slot = position };

	return bpf_map_lookup_elem(&weir_backend, &key);
}

/*
 * Returns the frontend for an address and port, or NULL. `has_own_ports` means that the address belongs to a service or
 * is floating, otherwise the caller must check that it is the host's.
 */
static __always_inline const struct service *service_find(const struct addr *address, __be16 port, __u8 protocol,
							  bool has_own_ports)
{
	struct service_key key = { .address = *address, .port = port, .protocol = protocol };
	const struct service *service = bpf_map_lookup_elem(&weir_service, &key);

	if (service)
		return service;
	if (has_own_ports) {
		key.port = 0;
		key.protocol = 0;
		return bpf_map_lookup_elem(&weir_service, &key);
	}
	/* 0.0.0.0 is IPv4-mapped, :: is all zero */
	if (!addr_is4(address))
		key.address.half[0] = key.address.word[2] = 0;
	key.address.word[3] = 0;
	return bpf_map_lookup_elem(&weir_service, &key);
}
