export { FlowLog } from './flow-log.ts';
