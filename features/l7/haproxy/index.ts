export { findHaproxy } from './find.ts';
export { openHaproxy } from './haproxy.ts';
