/**
 * Generates the configuration with which Envoy starts, on hosts where it enforces weir's rules on HTTP and TLS server
 * names (`proxy-engine: envoy`). The eBPF datapath redirects each connection to the slot that stands for its rules
 * (../engine.ts).
 *
 * The configuration has no rules, and listens on the ports of all possible slots, because Envoy closes the connections
 * of a listener that changes. The rules are in separate files (resources.ts), as "decisions": conditions whose names
 * contain a verdict, such as `1.0000002 allowed egress 3`.
 *
 * Each request passes two RBAC filters. `decide` only records the name of the first decision that matches. `enforce`
 * then rejects the request unless that name says "allowed" or "audited". The access log has the same name, which tells
 * the agent the verdict and the rule.
 */
import { complementToRe2 } from '../../../policy/index.ts';
import { FIRST_PORT, SLOTS } from '../engine.ts';
import { connectionLimits, HELLO_MS, MAX_HEADERS } from '../limits.ts';
import { PASSES } from './decisions.ts';
import { DECISION, logFormat } from './records.ts';
import { CLUSTER, DECIDE, type EnvoyKind, resourceFile, PORT_STATE } from './resources.ts';
import { extension, typed, TYPES } from './types.ts';

/**
 * Envoy's path of its working folder, which it inherits as descriptor 3. Other forms, such as /proc/self/fd/3, do not
 * work: Envoy resolves them to the real path, whose parent folders it may not enter.
 */
export const WORK = '/dev/fd/3';
export const SOCKET = 'admin.sock';
export const LOG_FILE = 'requests.log';

const BUFFER_SIZE = 262_144;
const HEADER_LIMIT = { max_headers_count: MAX_HEADERS };
const KEEPALIVE = { keepalive_time: 60, keepalive_interval: 10, keepalive_probes: 6 };
const HTTP1 = {
  enable_trailers: true,
  allow_custom_methods: true,
  header_key_format: {
    stateful_formatter: extension('preserve_case', TYPES.preserveCase, { forward_reason_phrase: true }),
  },
};
const HTTP2 = {
  max_concurrent_streams: 1000,
  initial_stream_window_size: BUFFER_SIZE,
  initial_connection_window_size: 16 * BUFFER_SIZE,
};
/**
 * Envoy's runtime settings. The rules rely on the last two, which are on by default; an Envoy without them refuses to
 * start.
 */
const RUNTIME = {
  're2.max_program_size.error_level': 1_000_000,
  'envoy.reloadable_features.re2_use_latin1_mode': true,
  'envoy.reloadable_features.rbac_match_headers_individually': true,
};

export interface ConfigOptions {
  hasIpv6: boolean;
  /** The limit of open files. */
  maxFiles: number;
}

export function envoyConfig(options: ConfigOptions): string {
  const limit = { max_active_downstream_connections: connectionLimits(options.maxFiles).all };
  const monitor = 'envoy.resource_monitors.global_downstream_max_connections';
  return JSON.stringify({
    node: { id: 'weir', cluster: 'weir' },
    admin: { address: { pipe: { path: `${WORK}/${SOCKET}`, mode: 0o600 } }, ignore_global_conn_limit: true },
    layered_runtime: { layers: [{ name: 'weir', static_layer: RUNTIME }] },
    overload_manager: { resource_monitors: [extension(monitor, TYPES.connectionLimit, limit)] },
    static_resources: {
      listeners: [listener('http', [httpProxy()], options), listener('tls', tlsFilters(), options)],
      clusters: [httpCluster(), cluster(CLUSTER.tls)],
    },
  });
}

/** Returns the listener for a kind of slots. It has the addresses of all slots of that kind. */
function listener(kind: EnvoyKind, filters: object[], { hasIpv6 }: ConfigOptions): object {
  const { first, count } = SLOTS[kind];
  const [address, ...others] = (hasIpv6 ? ['127.0.0.1', '::1'] : ['127.0.0.1']).flatMap((host) =>
    Array.from({ length: count }, (_, at) => ({
      address: { socket_address: { address: host, port_value: FIRST_PORT + first + at } },
    })),
  );
  // The port of the listener identifies the slot. It is saved for each connection, so that the rules can match on it.
  const port = {
    object_key: PORT_STATE,
    factory_key: 'envoy.string',
    format_string: { text_format_source: { inline_string: '%DOWNSTREAM_DIRECT_LOCAL_PORT%' } },
  };
  return {
    name: kind,
    stat_prefix: kind,
    ...address,
    additional_addresses: others,
    transparent: true,
    enable_reuse_port: false,
    tcp_keepalive: KEEPALIVE,
    per_connection_buffer_limit_bytes: BUFFER_SIZE,
    listener_filters: [
      extension('destination', TYPES.originalDestination),
      extension('source', TYPES.originalSource),
      ...(kind === 'tls' ? [extension('hello', TYPES.tlsInspector)] : []),
    ],
    access_log: kind === 'tls' ? [accessLog(kind, SILENT_CLIENTS)] : [],
    listener_filters_timeout: `${HELLO_MS / 1000}s`,
    filter_chains: [
      { filters: [extension('port', TYPES.setState, { on_new_connection: [port] }), ...filters] },
    ],
  };
}

/** Returns the reference to the file from which Envoy reads the rules of a kind. */
function rulesSource(kind: EnvoyKind): object {
  return { path_config_source: { path: `${WORK}/${resourceFile(kind)}` } };
}

function decisionIs(kind: EnvoyKind, regex: string): object {
  return {
    filter: DECISION[kind],
    path: [{ key: DECISION.key }],
    value: { string_match: { safe_regex: { regex } } },
  };
}

/**
 * Returns the RBAC rules that let a request pass only if the preceding filter has recorded a decision that matches
 * `PASSES`.
 */
function enforcement(kind: EnvoyKind): object {
  const metadata_matcher = decisionIs(kind, PASSES);
  const policy = { permissions: [{ sourced_metadata: { metadata_matcher } }], principals: [{ any: true }] };
  return { rules: { policies: { passes: policy } } };
}

function accessLog(kind: EnvoyKind, filter: object): object {
  const log_format = { json_format: logFormat(kind) };
  return { ...extension('log', TYPES.fileLog, { path: `${WORK}/${LOG_FILE}`, log_format }), filter };
}

const comparison = (op: string, value: number): object => ({
  comparison: { op, value: { default_value: value } },
});
const logType = (...types: string[]): object => ({ log_type_filter: { types } });

/**
 * The events that are logged. Envoy has none for the start of a response, so a stream whose response has started is
 * logged each second during its first 10 s.
 */
const HTTP_EVENTS = {
  or_filter: {
    filters: [
      logType('DownstreamEnd'),
      {
        and_filter: {
          filters: [
            { status_code_filter: comparison('GE', 101) },
            { duration_filter: comparison('LE', 10_000) },
          ],
        },
      },
    ],
  },
};

/** The log filter for connections that timed out waiting for a handshake, and so have no decision. */
const SILENT_CLIENTS = {
  and_filter: {
    filters: [
      { duration_filter: comparison('GE', HELLO_MS * 0.9) },
      { metadata_filter: { matcher: decisionIs('tls', '-'), match_if_key_not_found: true } },
    ],
  },
};

function httpProxy(): object {
  const otherUpgrades = { safe_regex: { regex: complementToRe2({ regex: '(?i)websocket' }) } };
  return extension('http', TYPES.http, {
    stat_prefix: 'requests',
    rds: { route_config_name: DECIDE, config_source: rulesSource('http') },
    http_filters: [
      extension(DECIDE, TYPES.httpRbac),
      extension('enforce', TYPES.httpRbac, enforcement('http')),
      extension('router', TYPES.router, { suppress_envoy_headers: true }),
    ],
    upgrade_configs: [{ upgrade_type: 'websocket' }, { upgrade_type: 'CONNECT' }],
    http_protocol_options: {
      ...HTTP1,
      accept_http_10: true,
      default_host_for_http_10: 'unknown.invalid',
      ignore_http_11_upgrade: [otherUpgrades],
    },
    http2_protocol_options: HTTP2,
    common_http_protocol_options: { ...HEADER_LIMIT, idle_timeout: '7200s' },
    max_request_headers_kb: 64,
    request_headers_timeout: '600s',
    stream_idle_timeout: '0s',
    normalize_path: false,
    path_with_escaped_slashes_action: 'KEEP_UNCHANGED',
    proxy_100_continue: true,
    generate_request_id: false,
    server_header_transformation: 'PASS_THROUGH',
    forward_client_cert_details: 'ALWAYS_FORWARD_ONLY',
    local_reply_config: { mappers: denials() },
    access_log: [accessLog('http', HTTP_EVENTS)],
    access_log_options: { access_log_flush_interval: '1s' },
  });
}

/** Returns the mappers that replace the text of Envoy's own 403 responses. */
function denials(): object[] {
  const isDenied = { status_code_filter: comparison('EQ', 403) };
  const isGrpc = {
    header_filter: { header: { name: 'content-type', string_match: { prefix: 'application/grpc' } } },
  };
  return [
    { filter: { and_filter: { filters: [isDenied, isGrpc] } }, body: { inline_string: 'Access denied' } },
    { filter: isDenied, body: { inline_string: 'Access denied\r\n' } },
  ];
}

function tlsFilters(): object[] {
  const type_urls = [`type.googleapis.com/envoy.${TYPES.networkRbac}`];
  return [
    { name: DECIDE, config_discovery: { config_source: rulesSource('tls'), type_urls } },
    extension('enforce', TYPES.networkRbac, { stat_prefix: 'enforce', ...enforcement('tls') }),
    extension('tcp', TYPES.tcpProxy, {
      stat_prefix: 'names',
      cluster: CLUSTER.tls,
      idle_timeout: '0s',
      // The filters decide when the first bytes pass them.
      upstream_connect_mode: 'ON_DOWNSTREAM_DATA',
      max_early_data_bytes: BUFFER_SIZE,
      access_log: [accessLog('tls', logType('TcpUpstreamConnected', 'TcpConnectionEnd'))],
      access_log_options: { flush_access_log_on_connected: true },
    }),
  ];
}

function cluster(name: string): object {
  const limits = ['max_connections', 'max_pending_requests', 'max_requests'].map((key) => [key, 2 ** 30]);
  return {
    name,
    type: 'ORIGINAL_DST',
    lb_policy: 'CLUSTER_PROVIDED',
    connect_timeout: '30s',
    cleanup_interval: '300s',
    per_connection_buffer_limit_bytes: BUFFER_SIZE,
    circuit_breakers: { thresholds: [Object.fromEntries(limits)] },
    upstream_connection_options: { tcp_keepalive: KEEPALIVE },
  };
}

function httpCluster(): object {
  const protocol = typed(TYPES.upstreamHttp, {
    common_http_protocol_options: { ...HEADER_LIMIT, idle_timeout: '7200s', max_response_headers_kb: 64 },
    use_downstream_protocol_config: { http_protocol_options: HTTP1, http2_protocol_options: HTTP2 },
  });
  return {
    ...cluster(CLUSTER.http),
    connection_pool_per_downstream_connection: true,
    typed_extension_protocol_options: { [`envoy.${TYPES.upstreamHttp}`]: protocol },
  };
}
