/**
 * The two files with the rules of all slots, which Envoy reads again when they are replaced. They change no listener, so
 * no connection is closed. A file for each slot would need an inotify instance, of which a user has 128.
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
/** The state of a connection that has the port of its listener. */
export const PORT_STATE = 'weir.port';

export interface Resource {
  version: string;
  text: string;
}

type Lists = readonly (readonly [slot: number, list: Decisions['list']])[];

export function resourceFile(kind: EnvoyKind): string {
  return `${kind}.json`;
}

export function buildResource(kind: EnvoyKind, lists: Lists): Resource {
  const resource = JSON.stringify(kind === 'http' ? routes(lists) : nameFilter(lists));
  const version = createHash('sha256').update(resource).digest('hex');
  return { version, text: `{"version_info":"${version}","resources":[${resource}]}` };
}

function isSlot(slot: number): object {
  return { key: PORT_STATE, string_match: { exact: String(FIRST_PORT + slot) } };
}

/** Shadow rules only write the name of the first match into the metadata. The next filter enforces it. */
function shadowRules(entries: readonly (readonly [string, object, object])[]): object {
  const policies = entries.map(([name, permission, principal]) => [
    name,
    { permissions: [permission], principals: [principal] },
  ]);
  return { shadow_rules: { policies: Object.fromEntries(policies) } };
}

function routes(lists: Lists): object {
  const route = { cluster: CLUSTER.http, timeout: '0s' };
  // A route matches either CONNECT or other methods, so each slot needs two. The last two have no decisions.
  const both = (match: object, more: object): object[] =>
    [{ prefix: '' }, { connect_matcher: {} }].map((path) => ({
      match: { ...path, ...match },
      route,
      ...more,
    }));
  const own = lists.flatMap(([slot, list]) => {
    const rbac = shadowRules(list.map(([name, condition]) => [name, condition, { any: true }]));
    const filters = { typed_per_filter_config: { [DECIDE]: typed(TYPES.routeRbac, { rbac }) } };
    return both({ filter_state: [isSlot(slot)] }, filters);
  });
  const hosts = [{ name: 'all', domains: ['*'], routes: [...own, ...both({}, {})] }];
  return typed(TYPES.routes, { name: DECIDE, virtual_hosts: hosts });
}

function nameFilter(lists: Lists): object {
  const rules = shadowRules(
    lists.flatMap(([slot, list]) =>
      list.map(([name, condition]) => [name, condition, { filter_state: isSlot(slot) }] as const),
    ),
  );
  const config = typed(TYPES.networkRbac, { stat_prefix: DECIDE, ...rules });
  return typed(TYPES.extension, { name: DECIDE, typed_config: config });
}
