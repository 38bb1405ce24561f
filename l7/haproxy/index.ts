export { findHaproxy, type HaproxyProgram } from './find.ts';
export { openHaproxy } from './haproxy.ts';
