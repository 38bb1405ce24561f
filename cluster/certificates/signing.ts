/**
 * The entry point of the code that signs certificates, which load.ts imports on demand because the X.509 library is
 * slow to load. Load that code only through this file: with two entry points, the bundler would put the library into a
 * separate chunk, which runs before the polyfill that it needs.
 */
export * from './authority.ts';
export * from './root-issuer.ts';
