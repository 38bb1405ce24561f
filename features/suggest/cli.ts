/** The commands for suggested rules. */
export { addSuggest } from './cli/suggest.ts';
