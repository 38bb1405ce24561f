export { ClusterFlows } from './cluster-source.ts';
export { compileFlowFilters } from './filter.ts';
export { parseFilterFlags } from './flags.ts';
export type { FlowSource } from '../flow-source.ts';
