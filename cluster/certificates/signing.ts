/**
 * Everything that needs the library for certificates. Load it only by this file: with two entries, the bundler would put
 * the library into a chunk of its own, which runs before the polyfill that it needs.
 */
export * from './authority.ts';
export * from './root-issuer.ts';
