export { FlowLog } from './flow-log.ts';
export { FlowRecorder } from './recorder.ts';
export { ResolvedNames } from './resolved-names.ts';
export { strangerLimit } from './stranger-limit.ts';
