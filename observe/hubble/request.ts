/**
 * Lets clients of Hubble, Cilium's tool for viewing network flows, filter weir's flows, as in `hubble observe --verdict
 * DROPPED`. It converts the request of their gRPC call GetFlows to weir's own query. A flow must match one filter of
 * `whitelist`, and none of `blacklist`. A filter that weir cannot apply is refused, because ignoring it would return
 * wrong flows.
 */
import { type api, UserError } from '../../base/core/index.ts';
import { EVENT_TYPES } from './enums.ts';

export interface Timestamp {
  seconds?: string | number;
  nanos?: number;
}

interface EventTypeFilter {
  type?: number;
  match_sub_type?: boolean;
  sub_type?: number;
}

type Filter = Record<string, unknown[]>;

export interface FlowsRequest {
  number?: string;
  first?: boolean;
  follow?: boolean;
  whitelist?: Filter[];
  blacklist?: Filter[];
  since?: Timestamp;
  until?: Timestamp;
}

export function refusal(message: string): UserError {
  return new UserError('REQUEST_INVALID', message);
}

/** Converts one value of a filter. Returns undefined for a value that no flow of weir has. */
type Convert = (value: never) => string | undefined;

/** Returns an enum value's name; undefined if it is unknown. The decoder leaves a number for a value that has no name. */
const named = (value: string | number): string | undefined =>
  typeof value === 'string' && !value.endsWith('_UNKNOWN') ? value : undefined;

function workload({ name, kind }: { name?: string; kind?: string }): string {
  if (!name) throw refusal('a filter by workload needs the name of a Compose service or a workload');
  return kind ? `${kind}/${name}` : name;
}

function interfaceName({ index, name }: { index?: number; name?: string }): string {
  if (index || !name) throw refusal('a filter by interface needs a name, and cannot have an index');
  return name;
}

const SIDE_FIELDS = { ip: String, pod: String, fqdn: String, label: String, service: String, port: String };

/** In `api.FlowFilter`, the fields have the same names in camel case. */
const FIELDS = new Map<string, Convert>([
  ...Object.entries({ ...SIDE_FIELDS, identity: String, workload, cluster_name: String }).flatMap(
    ([name, convert]) =>
      ['source', 'destination'].map((side): [string, Convert] => [`${side}_${name}`, convert]),
  ),
  ...Object.entries<Convert>({
    protocol: String,
    reply: String,
    dns_query: String,
    node_name: String,
    drop_reason_desc: String,
    http_status_code: String,
    http_method: String,
    http_path: String,
    http_url: String,
    encrypted: String,
    verdict: named,
    interface: interfaceName,
    traffic_direction: (value: string | number) => named(value)?.toLowerCase(),
    ip_version: (value: string) => ({ IPv4: '4', IPv6: '6' })[value],
    tcp_flags: (flags: Record<string, boolean>) =>
      Object.keys(flags)
        .filter((flag) => flags[flag])
        .join(),
  }),
]);

/** Restricts a filter to an event type. Returns an empty list if no flow can match. The subtype of a drop is its reason. */
function narrow(filter: api.FlowFilter, wanted: EventTypeFilter): api.FlowFilter[] {
  const { type = 0, match_sub_type: hasSubtype, sub_type: subtype = 0 } = wanted;
  const [name] = Object.entries(EVENT_TYPES).find(([, number]) => number === type) ?? [];
  if (!hasSubtype && type === 0) return [filter];
  if (!hasSubtype) return name === undefined ? [] : [{ ...filter, eventType: [name] }];
  if (name !== 'drop') throw refusal('weir can filter by the subtype of drops only');
  const reason = String(subtype);
  if (filter.dropReasonDesc?.includes(reason) === false) return [];
  return [{ ...filter, eventType: [name], dropReasonDesc: [reason] }];
}

/** Returns filters that together match the same flows; none if no flow can match. */
function toFlowFilters({ event_type: types, ...fields }: Filter): api.FlowFilter[] {
  const entries = Object.entries(fields).map(([field, values]): [string, string[]] => {
    const convert = FIELDS.get(field);
    if (convert === undefined) throw refusal(`weir cannot filter by ${field}`);
    const name = field.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    return [name, values.flatMap((value) => convert(value as never) ?? [])];
  });
  if (entries.some(([, values]) => values.length === 0)) return [];
  const filter: api.FlowFilter = Object.fromEntries(entries);
  return types === undefined ? [filter] : types.flatMap((type) => narrow(filter, type as EventTypeFilter));
}

/** The start of the year 10000. */
const MAX_SECONDS = 253_402_300_800;

function timeText(field: string, { seconds = 0, nanos = 0 }: Timestamp): string {
  if (Number(seconds) >= MAX_SECONDS || nanos < 0 || nanos >= 1e9)
    throw refusal(`${field} is not a valid time`);
  const date = new Date(Math.max(0, Number(seconds)) * 1000);
  return `${date.toISOString().slice(0, 19)}.${String(nanos).padStart(9, '0')}Z`;
}

/** Converts `number`, the count of flows. 0 means all, or with `follow` and without `since` only new ones. */
function limitQuery({ number = '0', first, follow, since }: FlowsRequest): api.FlowQuery {
  if (first && follow) throw refusal('first and follow cannot be combined');
  const count = Number(number);
  if (count === 0) return follow && since === undefined ? { last: 0 } : {};
  if (!Number.isSafeInteger(count)) return {}; // `hubble observe --all`
  return first ? { first: count } : { last: count };
}

/** Converts a request to a query. Throws UserError for a request that weir cannot answer exactly. */
export function parseFlowsRequest(request: FlowsRequest): api.FlowQuery {
  const { whitelist = [], blacklist = [], since, until, follow } = request;
  const [allow, deny] = [whitelist.flatMap(toFlowFilters), blacklist.flatMap(toFlowFilters)];
  if (whitelist.length > 0 && allow.length === 0) deny.push({}); // an empty list would allow all
  return {
    allow,
    deny,
    ...limitQuery(request),
    ...(since && { since: timeText('since', since) }),
    ...(until && { until: timeText('until', until) }),
    ...(follow && { follow }),
  };
}
