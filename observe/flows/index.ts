export { FlowLog } from './flow-log.ts';
export { ResolvedNames } from './resolved-names.ts';
