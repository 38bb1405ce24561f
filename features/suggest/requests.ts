/**
 * Turns the HTTP or Kafka requests that were seen on one port into L7 rules for `weir policy suggest`, and those into
 * items of a label. For example, a GET and a POST of `/orders` on port 80 of `web` become the item
 * `web:80 GET|POST /orders`. If no rule can express the requests, the item allows the whole port.
 *
 * Two more functions inspect the L7 rules that are in force now, called "filters". With them, the recording of
 * connections finds out what those rules have allowed.
 */
import { HTTPS_PORT } from '../../base/core/index.ts';
import type { SeenConnection } from '../../observe/index.ts';
import {
  decideRequest,
  type HttpRequest,
  type HttpRule,
  isPeerName,
  type KafkaRule,
  type RequestFilter,
  ruleOfTexts,
  type TlsFilter,
  treatName,
  passthroughFilter,
} from '../../policy/index.ts';

export type RequestRules = NonNullable<SeenConnection['requests']>;

function distinct<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return [...new Map(items.map((item) => [keyOf(item), item]))]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([, item]) => item);
}

/** Returns one rule for each path. */
function joinMethods(rules: readonly HttpRule[]): HttpRule[] {
  return distinct(rules, ({ path = '' }) => path).map(({ path }) => {
    const methods = new Set(rules.filter((each) => each.path === path).map(({ method }) => method));
    return {
      ...(!methods.has(undefined) && { method: [...methods].map(String).toSorted().join('|') }),
      ...(path !== undefined && { path }),
    };
  });
}

/**
 * Returns the rules for connections with the same peer and port, which several containers or hosts may have recorded;
 * undefined if no requests were seen, or no rule can limit them.
 */
export function toRequestRules(connections: readonly SeenConnection[]): RequestRules | undefined {
  if (!connections.every(isExpressible)) return undefined;
  const http = connections.flatMap(({ requests }) => requests?.http ?? []);
  const kafka = connections.flatMap(({ requests }) => requests?.kafka ?? []);
  if (http.length > 0) return kafka.length > 0 ? undefined : { http: joinMethods(http) };
  return kafka.length > 0 ? { kafka: distinct(kafka, kafkaText) } : undefined;
}

/**
 * Whether a suggested rule can express a connection's requests. Such a rule has no `terminatingTLS`, so it expects TLS
 * on port 443 of a DNS name, and plain text anywhere else. Requests that were seen otherwise, such as in TLS on port
 * 8443, would not match it.
 */
function isExpressible({ peer, port, requests, serverName }: SeenConnection): boolean {
  return (
    requests === undefined || serverName === (port === HTTPS_PORT && isPeerName(peer) ? peer : undefined)
  );
}

/** Whether rules make the proxy intercept TLS to a peer and decide on each request. A secret alone does not count. */
export function isIntercepted(filters: readonly TlsFilter[], peer: string): boolean {
  return filters.some((filter) =>
    isPeerName(peer)
      ? treatName(filter, peer).action === 'open'
      : passthroughFilter(filter).layers.some((layer) => layer.length === 0),
  );
}

/** Whether each filter has an entry with only a host that allows the request. */
export function allowsHost(filters: readonly RequestFilter[], request: HttpRequest): boolean {
  const allows = (filter: RequestFilter): boolean => {
    if (filter.kind !== 'http') return false;
    const layers = filter.layers.map((layer) =>
      layer.filter(({ match }) => Object.keys(match).join() === 'host'),
    );
    return decideRequest({ kind: 'http', layers }, request).isAllowed;
  };
  return filters.length > 0 && filters.every(allows);
}

function kafkaText({ role, apiKey, topic = '' }: KafkaRule): string {
  return `${role ?? `apiKey=${apiKey}`} ${topic}`;
}

function isValid(item: string): boolean {
  try {
    ruleOfTexts({}, { egress: item });
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns an item for each rule. If a label has no form for one of them, returns the item for the whole port. `port` is the
 * peer with its port, such as `web:80`.
 */
export function toLabelItems(port: string, { http = [], kafka = [] }: RequestRules = {}): string[] {
  const requests = [
    ...http.map(({ method, path }) => [method, path].filter(Boolean).join(' ')),
    ...kafka.map(kafkaText),
  ];
  const items = requests.map((request) => `${port} ${request}`.trim());
  return items.length > 0 && items.every(isValid) ? items : [port];
}
