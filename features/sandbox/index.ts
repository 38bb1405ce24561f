/** Sandboxes: `weir run`, `weir allow` and `weir report`. Other features use only the syntax of their labels. */
export { parseLocalhostPorts } from './localhost.ts';
