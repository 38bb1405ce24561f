/**
 * Defines the JSON lines of Envoy's access log, and turns each into a `RequestRecord`, from which `weir observe` shows
 * the request and its verdict. On a host with `proxy-engine: envoy`, this log is how the agent learns what was allowed
 * or denied.
 *
 * weir gives Envoy its rules as named conditions, "decisions". A line has the name of the first one that has matched,
 * such as `1.0000002 allowed egress 3`, which contains the verdict, the direction and the rule's number (decisions.ts).
 * A line without a decision means that Envoy has refused the request before any rule matched.
 */
import type { Direction, HttpRequest } from '../../../policy/index.ts';
import { FIRST_PORT, type RequestRecord, type SocketAddress } from '../engine.ts';
import { NOT_HTTP, pathWithoutValues, describeRefusal } from '../record-text.ts';
import { parseVerdict } from './decisions.ts';
import type { EnvoyKind } from './resources.ts';

/** The metadata namespaces, and the key, under which Envoy stores the name of a request's decision. */
export const DECISION = {
  http: 'envoy.filters.http.rbac',
  tls: 'envoy.filters.network.rbac',
  // Decisions are RBAC shadow rules, which reject nothing: Envoy only stores the name of the first match under this
  // key. A second filter then enforces the verdict in that name (config.ts).
  key: 'shadow_effective_policy_id',
};
/** The limit of remembered streams that were reported before their end. Beyond it, a stream may be reported twice. */
const MAX_REPORTED_STREAMS = 200_000;

const COMMON = {
  event: '%ACCESS_LOG_TYPE%',
  connection: '%CONNECTION_ID%',
  start: '%START_TIME(%s.%6f)%',
  port: '%DOWNSTREAM_DIRECT_LOCAL_PORT%',
  client: '%DOWNSTREAM_DIRECT_REMOTE_ADDRESS%',
  server: '%DOWNSTREAM_LOCAL_ADDRESS%',
};
const TLS = { name: '%REQUESTED_SERVER_NAME%', failure: '%DOWNSTREAM_TRANSPORT_FAILURE_REASON%' };
const HTTP = {
  method: '%REQ(:METHOD):255%',
  path: '%REQ(:PATH):2048%',
  host: '%REQ(:AUTHORITY):255%',
  type: '%REQ(CONTENT-TYPE):16%',
  protocol: '%PROTOCOL%',
  status: '%RESPONSE_CODE%',
  latency: '%RESPONSE_DURATION%',
  duration: '%DURATION%',
};

type Line = Partial<
  Record<keyof (typeof COMMON & typeof TLS & typeof HTTP) | 'kind' | 'decision', string | number | null>
>;

export function logFormat(kind: EnvoyKind): Record<string, string> {
  const decision = `%DYNAMIC_METADATA(${DECISION[kind]}:${DECISION.key})%`;
  return { kind, decision, ...COMMON, ...(kind === 'tls' ? TLS : HTTP) };
}

export class RecordReader {
  /** Returns the direction to report for a request that was refused before the rules were evaluated. */
  readonly #directionOf: (slot: number) => Direction;
  /** Whether a path keeps its query string, which may contain secrets (the setting `request-values: show`). */
  readonly #keepsQueries: boolean;
  /** The streams that were reported before their end, by connection and start time. */
  readonly #reportedStreams = new Set<string>();

  constructor(directionOf: (slot: number) => Direction, keepsQueries: boolean) {
    this.#directionOf = directionOf;
    this.#keepsQueries = keepsQueries;
  }

  /** Parses a log line. Returns undefined if it describes no request, or one that has already been reported. */
  read(text: string): RequestRecord | undefined {
    const line = parse(text);
    if (line === undefined || !this.#isFirstLine(line)) return undefined;
    const ruleVerdict = parseVerdict(String(line.decision));
    const direction = this.#directionOf(Number(line.port) - FIRST_PORT);
    const record = {
      time: Math.floor(Number(line.start) * 1000),
      client: parseSocketAddress(line.client),
      server: parseSocketAddress(line.server),
      // Rules are numbered from 1, so 0 means that no rule has caused the denial.
      ...(ruleVerdict ?? { verdict: 'denied' as const, direction, rule: 0 }),
    };
    return line.kind === 'tls' ? tlsRecord(record, line) : this.#httpRecord(record, line);
  }

  /** Returns whether this is the first line of its stream. Envoy may log a long stream several times before its end. */
  #isFirstLine({ event, connection, start }: Line): boolean {
    const key = `${connection} ${start}`;
    if (String(event).endsWith('End')) return !this.#reportedStreams.delete(key);
    if (this.#reportedStreams.size >= MAX_REPORTED_STREAMS) this.#reportedStreams.clear();
    const isNew = !this.#reportedStreams.has(key);
    this.#reportedStreams.add(key);
    return isNew;
  }

  #httpRecord(base: Omit<RequestRecord, 'request'>, line: Line): RequestRecord {
    const [method, host] = [String(line.method ?? ''), String(line.host ?? '')];
    const target = String(line.path ?? (method === 'CONNECT' ? host : ''));
    const path = this.#keepsQueries ? target : pathWithoutValues(target);
    const request: HttpRequest = { kind: 'http', method, path, host, headers: [] };
    const record: RequestRecord = { ...base, request, ...parseExchange(line) };
    if (record.verdict === 'allowed') return record;
    const hasReachedRules = typeof line.decision === 'string' || record.status === 403;
    const reason = hasReachedRules ? describeRefusal(request) : NOT_HTTP;
    return reason === undefined ? record : { ...record, reason };
  }
}

/** Returns the status, latency and protocol of an HTTP request, as far as the line has them. */
function parseExchange({ status, latency, duration, protocol, type }: Line): Partial<RequestRecord> {
  const isGrpc = protocol === 'HTTP/2' && type === 'application/grpc';
  return {
    // A response that Envoy generates itself has a duration, but no latency.
    ...(Number(status) > 0 && { status: Number(status), latencyMs: Number(latency ?? duration ?? 0) }),
    ...(typeof protocol === 'string' && { protocol: isGrpc ? 'gRPC' : protocol }),
  };
}

function parse(text: string): Line | undefined {
  try {
    return JSON.parse(text) as Line;
  } catch {
    return undefined; // The size limit of the file has truncated the line.
  }
}

function parseSocketAddress(field: Line['client']): SocketAddress {
  const [, address = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(String(field)) ?? [];
  return { address, port: Number(port) };
}

function tlsRecord(base: Omit<RequestRecord, 'request'>, { name, failure, decision }: Line): RequestRecord {
  const record: RequestRecord = { ...base, request: { kind: 'tls', serverName: String(name ?? '') } };
  if (typeof decision !== 'string' && typeof name !== 'string')
    record.reason = 'the client sent nothing, or only the start of a handshake';
  else if (record.verdict !== 'allowed' && typeof failure === 'string')
    record.reason = 'the connection does not start with a TLS handshake';
  return record;
}
