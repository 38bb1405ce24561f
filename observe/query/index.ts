export { ClusterFlows } from './cluster-source.ts';
export type { FlowSource } from '../flow-source.ts';
