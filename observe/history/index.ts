export { History, HISTORY_FOLDER, type HostHistory } from './history.ts';
export { mergeEdges } from './merge-edges.ts';
