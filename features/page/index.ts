/** The web page's way to the agent. */
export { CHANGES, READS } from './calls.ts';
