export { History, HISTORY_FOLDER } from './history.ts';
export type { HostHistory } from './host-history.ts';
export { mergeEdges } from './merge-edges.ts';
