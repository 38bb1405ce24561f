/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Lists the structs and enums that the agent shares with the programs. This object is never loaded. It only refers to
 * each type, so that the compiler writes the type's layout into the object's type information (BTF).
 * scripts/generate-layout reads that, and writes the TypeScript codecs in layout.gen.ts.
 */
#include "lib/block-scope.h"
#include "lib/gateway/arp.h"
#include "lib/dns/dns-proxy.h"
#include "lib/connection/fast.h"
#include "lib/dns/name.h"
#include "lib/l7/sets.h"
#include "lib/overlay/health.h"
#include "lib/overlay/node.h"
#include "lib/packet/parse.h"
#include "lib/router/claims.h"
#include "lib/service/socket.h"

#define EXPORT(kind, name) const kind name *weir_export_##name __attribute__((used))

EXPORT(struct, config);
EXPORT(struct, endpoint);
EXPORT(struct, device);
EXPORT(struct, bridges);
EXPORT(struct, port_key);
EXPORT(struct, claim_key);
EXPORT(struct, claim);
EXPORT(struct, ipcache_key);
EXPORT(struct, ipcache_entry);
EXPORT(struct, policy_key);
EXPORT(struct, policy_entry);
EXPORT(struct, request_entry);
EXPORT(struct, slot_key);
EXPORT(struct, ct_key);
EXPORT(struct, ct_end);
EXPORT(struct, ct_entry);
EXPORT(struct, share);
EXPORT(struct, edge_key);
EXPORT(struct, edge_count);
EXPORT(struct, nat_key);
EXPORT(struct, nat_entry);
EXPORT(struct, fragment_key);
EXPORT(struct, fragment_entry);
EXPORT(struct, uplink);
EXPORT(struct, node);
EXPORT(struct, node_mac);
EXPORT(struct, health);
EXPORT(struct, health_probe);
EXPORT(struct, wireguard);
EXPORT(struct, source_key);
EXPORT(struct, subnet_options);
EXPORT(struct, service_key);
EXPORT(struct, service);
EXPORT(struct, backend_key);
EXPORT(struct, backend);
EXPORT(struct, name_key);
EXPORT(struct, name_entry);
EXPORT(struct, proxy);
EXPORT(struct, client_port);
EXPORT(struct, socket_probe);
EXPORT(struct, socket_route);
EXPORT(struct, event);
EXPORT(struct, answer);
EXPORT(struct, unanswered_key);
EXPORT(struct, unanswered);
EXPORT(struct, metric);
EXPORT(struct, block_key);
EXPORT(struct, block_entry);
EXPORT(struct, block_rule);
EXPORT(enum, block_flag);
EXPORT(enum, bridge_phase);
EXPORT(enum, drop_reason);
EXPORT(enum, config_flag);
EXPORT(enum, trace_level);
EXPORT(enum, endpoint_flag);
EXPORT(enum, gateway_mode);
EXPORT(enum, node_flag);
EXPORT(enum, health_kind);
EXPORT(enum, ipcache_flag);
EXPORT(enum, service_flag);
EXPORT(enum, relayed_flag);
EXPORT(enum, policy_direction);
EXPORT(enum, policy_verdict);
EXPORT(enum, connection_kind);
EXPORT(enum, policy_scope);
EXPORT(enum, policy_match);
EXPORT(enum, ct_state);
EXPORT(enum, ct_flag);
EXPORT(enum, ct_path);
EXPORT(enum, ct_way);
EXPORT(enum, ct_attempt);
EXPORT(enum, passthrough);
EXPORT(enum, edge_flag);
EXPORT(enum, stack_tag);
EXPORT(enum, event_type);
EXPORT(enum, observation_point);
