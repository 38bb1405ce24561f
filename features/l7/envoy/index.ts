export { openEnvoy } from './envoy.ts';
export { findEnvoy } from './find.ts';
export { ENVOY_LIMITS } from './limits.ts';
export { refusalText, unsupportedIn } from './unsupported.ts';
