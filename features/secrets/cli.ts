/**
 * Exports `weir secret`, for the API keys that weir's proxy adds to containers' requests, and `weir ca`, for the
 * certificate authority with which that proxy intercepts TLS.
 */
export { addCa } from './cli/ca.ts';
export { addSecret } from './cli/secret.ts';
