export type { FlowSource } from './source.ts';
