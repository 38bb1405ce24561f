/** Exports the commands for a cluster of several hosts to the CLI: `weir cluster`, `weir health` and `weir node`. */
export { addCluster } from './cli/cluster.ts';
export { addHealth, addNode } from './cli/health.ts';
