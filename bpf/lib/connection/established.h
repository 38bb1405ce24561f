/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Established TCP connections through addresses of the host: masqueraded ones and those of published ports. A flood of
 * new connections can evict their entries from weir_ct and weir_nat, but changes nothing here: the map is an array.
 * Index and value are two hashes of the remote end and the host's port. So a packet from outside whose entry was
 * evicted is not passed to the host's stack, which would reset the connection. The number of the endpoint selects a
 * part of the map, so that a container with very many connections replaces its own ones first.
 */
#pragma once
#include "conntrack.h"

#define ESTABLISHED_PARTS 8
#define ESTABLISHED_PART 16384
#define ESTABLISHED_MAX (ESTABLISHED_PARTS * ESTABLISHED_PART)

/*
 * The second half of an entry is independent of the first one, and uses memory that the kernel would leave empty. It
 * contains clients outside that have not answered the server's SYN-ACK yet, and whose connection was deleted to make room
 * for others (see weir_recent). During a SYN flood, there are real clients among them, and their next packet restores it.
 */
struct established {
	__u32 connection;
	__u16 awaited[2];
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, ESTABLISHED_MAX);
	__type(key, __u32);
	__type(value, struct established);
} weir_established SEC(".maps");

static __always_inline __u32 hash_address(const struct addr *address)
{
	return address->word[0] * 31 + address->word[1] * 17 + address->word[2] * 7 + address->word[3];
}

static __always_inline __u32 hash_tuple(const struct tuple *tuple)
{
	__u32 h = hash_address(&tuple->source) * 0x9e3779b1u;

	h ^= hash_address(&tuple->destination) * 0x85ebca6bu;
	h ^= ((__u32)tuple->source_port << 16 | tuple->destination_port) * 0xc2b2ae35u;
	return hash_mix(h);
}

/* A connection in these maps: one hash selects the slot, the other one is its content. */
struct mark {
	__u32 place;
	__u32 value;
};

static __always_inline struct mark mark_of(const struct addr *remote, __be16 remote_port, __be16 local_port)
{
	const __u32 ports = (__u32)remote_port << 16 | local_port;
	const __u32 address = hash_address(remote) * 0x9e3779b1u;
	struct mark mark = { .place = hash_mix(address ^ ports * 0xc2b2ae35u), .value = address ^ ports };

	return mark;
}

/* Returns one of the two places that a connection can have in a part of a map. */
static __always_inline __u32 *mark_place(void *map, const struct mark *mark, __u32 part, __u32 is_second)
{
	__u32 index = part % ESTABLISHED_PARTS * ESTABLISHED_PART + (mark->place ^ is_second) % ESTABLISHED_PART;

	return bpf_map_lookup_elem(map, &index);
}

static __always_inline bool mark_is_set(void *map, const struct mark *mark, __u32 part)
{
	const __u32 *first = mark_place(map, mark, part, false), *second = mark_place(map, mark, part, true);

	/* 0 is an empty place, and a sender can choose the address for it */
	return first && second && mark->value && (*first == mark->value || *second == mark->value);
}

/* Only established TCP connections have a timeout of more than CT_TICKS_REPLIED. */
static __always_inline bool is_established(__u32 expires, __u32 now)
{
	return expires > now + CT_TICKS_REPLIED;
}

/*
 * Adds or removes a connection. It replaces another one only if both places are taken, so that short connections do not
 * replace all idle ones in the course of time.
 */
static __always_inline void mark_set(void *map, const struct mark *mark, __u32 part, bool established)
{
	__u32 *place = mark_place(map, mark, part, false), *second = mark_place(map, mark, part, true);

	if (!place || !second)
		return;
	if (*place != mark->value && (*second == mark->value || (*place && !*second)))
		place = second;
	if (established != (*place == mark->value))
		*place = established ? mark->value : 0;
}

/* Whether a container has such a connection. */
static __always_inline bool established_find(__u16 endpoint, const struct addr *remote, __be16 remote_port,
					     __be16 local_port)
{
	const struct mark mark = mark_of(remote, remote_port, local_port);

	return mark_is_set(&weir_established, &mark, endpoint);
}

/* Whether any container has the connection of this mark. */
__noinline int mark_find(__u32 place, __u32 value)
{
	const struct mark mark = { .place = place, .value = value };

#pragma unroll
	for (int part = 0; part < ESTABLISHED_PARTS; part++) {
		if (mark_is_set(&weir_established, &mark, part))
			return true;
	}
	return false;
}

/* Whether any container has such a connection. */
static __always_inline bool established_find_any(const struct addr *remote, __be16 remote_port, __be16 local_port)
{
	const struct mark mark = mark_of(remote, remote_port, local_port);

	return mark_find(mark.place, mark.value);
}

static __always_inline void established_store(__u16 endpoint, const struct addr *remote, __be16 remote_port,
					      __be16 local_port, __u32 expires)
{
	const struct mark mark = mark_of(remote, remote_port, local_port);

	mark_set(&weir_established, &mark, endpoint, is_established(expires, tick_now()));
}

static __always_inline __u16 *awaited_place(const struct mark *mark)
{
	__u32 index = mark->place % ESTABLISHED_MAX;
	struct established *entry = bpf_map_lookup_elem(&weir_established, &index);

	return entry ? &entry->awaited[mark->place >> 31] : 0;
}

/* `expected` is the number that the client has to acknowledge. */
static __always_inline __u16 awaited_value(const struct mark *mark, __u32 expected)
{
	return mark->value ^ mark->value >> 16 ^ expected;
}

static __always_inline void awaited_store(const struct addr *client, __be16 client_port, __be16 frontend_port,
					  __u32 expected)
{
	const struct mark mark = mark_of(client, client_port, frontend_port);
	__u16 *place = awaited_place(&mark);

	if (place)
		*place = awaited_value(&mark, expected);
}

static __always_inline bool awaited_find(const struct addr *client, __be16 client_port, __be16 frontend_port,
					 __u32 expected)
{
	const struct mark mark = mark_of(client, client_port, frontend_port);
	const __u16 *place = awaited_place(&mark);

	return place && *place && *place == awaited_value(&mark, expected);
}
