/**
 * Helpers for the JSON configuration that weir generates for Envoy, in which each extension must name its protobuf
 * message in `@type`.
 */

/** The protobuf messages of Envoy that weir configures. The names lack their common prefix, which `typed` adds. */
export const TYPES = {
  routes: 'config.route.v3.RouteConfiguration',
  extension: 'config.core.v3.TypedExtensionConfig',
  originalDestination: 'extensions.filters.listener.original_dst.v3.OriginalDst',
  originalSource: 'extensions.filters.listener.original_src.v3.OriginalSrc',
  tlsInspector: 'extensions.filters.listener.tls_inspector.v3.TlsInspector',
  setState: 'extensions.filters.network.set_filter_state.v3.Config',
  networkRbac: 'extensions.filters.network.rbac.v3.RBAC',
  tcpProxy: 'extensions.filters.network.tcp_proxy.v3.TcpProxy',
  http: 'extensions.filters.network.http_connection_manager.v3.HttpConnectionManager',
  httpRbac: 'extensions.filters.http.rbac.v3.RBAC',
  routeRbac: 'extensions.filters.http.rbac.v3.RBACPerRoute',
  router: 'extensions.filters.http.router.v3.Router',
  preserveCase: 'extensions.http.header_formatters.preserve_case.v3.PreserveCaseFormatterConfig',
  upstreamHttp: 'extensions.upstreams.http.v3.HttpProtocolOptions',
  fileLog: 'extensions.access_loggers.file.v3.FileAccessLog',
  connectionLimit: 'extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig',
};

export function typed(type: string, fields: object = {}): object {
  return { '@type': `type.googleapis.com/envoy.${type}`, ...fields };
}

export function extension(name: string, type: string, fields: object = {}): object {
  return { name, typed_config: typed(type, fields) };
}
