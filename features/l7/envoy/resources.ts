/**
 * Builds the two files from which Envoy reads weir's L7 rules, one for HTTP and one for TLS server names. Envoy calls
 * their content resources. The rules of a slot are a list of "decisions": conditions whose names contain a verdict,
 * such as `1.0000002 allowed egress 3`. The first that matches wins (decisions.ts).
 *
 * Envoy reads a file again when it is replaced. That changes no listener, so no connection is closed. All slots share the
 * two files, because each file needs an inotify instance, and Linux gives a user only 128 of these by default.
 */
import { createHash } from 'node:crypto';
import { FIRST_PORT } from '../engine.ts';
import type { Decisions } from './decisions.ts';
import { typed, TYPES } from './types.ts';

export const KINDS = ['http', 'tls'] as const;
export type EnvoyKind = (typeof KINDS)[number];

/** The name of the filter that decides, and of its resource. */
export const DECIDE = 'decide';
export const CLUSTER = { http: 'http', tls: 'tcp' };
/** The key of the filter state in which a connection has the port of its listener, and thus its slot. */
export const PORT_STATE = 'weir.port';

export interface Resource {
  /** A hash of the content. Envoy's statistics show it when the file is loaded, which envoy.ts waits for. */
  version: string;
  text: string;
}

type SlotDecisions = readonly (readonly [slot: number, list: Decisions['list']])[];

export function resourceFile(kind: EnvoyKind): string {
  return `${kind}.json`;
}

export function buildResource(kind: EnvoyKind, lists: SlotDecisions): Resource {
  const resource = JSON.stringify(kind === 'http' ? routes(lists) : nameFilter(lists));
  const version = createHash('sha256').update(resource).digest('hex');
  return { version, text: `{"version_info":"${version}","resources":[${resource}]}` };
}

function isSlot(slot: number): object {
  return { key: PORT_STATE, string_match: { exact: String(FIRST_PORT + slot) } };
}

/**
 * Returns RBAC shadow rules, which reject nothing, and only write the name of the first match into the metadata. The
 * filter `enforce`, which follows `DECIDE` in each listener, rejects unless that name says "allowed" or "audited".
 */
function shadowRules(entries: readonly (readonly [string, object, object])[]): object {
  const policies = entries.map(([name, permission, principal]) => [
    name,
    { permissions: [permission], principals: [principal] },
  ]);
  return { shadow_rules: { policies: Object.fromEntries(policies) } };
}

/** Returns the resource for HTTP: a route configuration in which the routes of each slot carry its decisions. */
function routes(lists: SlotDecisions): object {
  const route = { cluster: CLUSTER.http, timeout: '0s' };
  // A route matches either CONNECT or the other methods, so each slot needs two. `routePair({}, {})` adds two last
  // routes for the requests of a slot that is not in `lists`. They have no decisions, so `enforce` rejects them.
  const routePair = (match: object, fields: object): object[] =>
    [{ prefix: '' }, { connect_matcher: {} }].map((path) => ({
      match: { ...path, ...match },
      route,
      ...fields,
    }));
  const slotRoutes = lists.flatMap(([slot, list]) => {
    const rbac = shadowRules(list.map(([name, condition]) => [name, condition, { any: true }]));
    const filters = { typed_per_filter_config: { [DECIDE]: typed(TYPES.routeRbac, { rbac }) } };
    return routePair({ filter_state: [isSlot(slot)] }, filters);
  });
  const hosts = [{ name: 'all', domains: ['*'], routes: [...slotRoutes, ...routePair({}, {})] }];
  return typed(TYPES.routes, { name: DECIDE, virtual_hosts: hosts });
}

/** Returns the resource for TLS: one RBAC filter with the decisions of all slots, each limited to its slot's port. */
function nameFilter(lists: SlotDecisions): object {
  const rules = shadowRules(
    lists.flatMap(([slot, list]) =>
      list.map(([name, condition]) => [name, condition, { filter_state: isSlot(slot) }] as const),
    ),
  );
  const config = typed(TYPES.networkRbac, { stat_prefix: DECIDE, ...rules });
  return typed(TYPES.extension, { name: DECIDE, typed_config: config });
}
