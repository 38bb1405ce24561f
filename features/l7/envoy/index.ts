/**
 * Envoy as the proxy for rules on HTTP requests and TLS server names, which the setting `proxy-engine: envoy` selects
 * instead of HAProxy. Start reading at envoy.ts.
 */
export { openEnvoy } from './envoy.ts';
export { findEnvoy } from './find.ts';
export { ENVOY_LIMITS } from './limits.ts';
export { refusalText, unsupportedIn } from './unsupported.ts';
