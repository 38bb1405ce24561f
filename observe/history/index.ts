/** What other folders use of the history, which keeps totals of traffic for weeks. */
export { endOfNamed } from './edge-key.ts';
export { History } from './history.ts';
export type { HostHistory } from './host-history.ts';
