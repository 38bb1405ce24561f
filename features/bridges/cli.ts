/** Exports the command `weir bridges`, and its parts in `weir protect` and `weir status`. */
export { addBridges } from './cli/bridges.ts';
export { includeBridges } from './cli/turn.ts';
export { rethrowWithWaiting } from './cli/waiting.ts';
