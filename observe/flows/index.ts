export { FlowLog } from './flow-log.ts';
export { FlowRecorder } from './recorder.ts';
export { ResolvedNames } from './resolved-names.ts';
