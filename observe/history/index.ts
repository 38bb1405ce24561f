export { History } from './history.ts';
export type { HostHistory } from './host-history.ts';
