/** Exports the command `weir policy suggest`, which proposes rules from the connections that containers have made. */
export { addSuggest } from './cli/suggest.ts';
export { forShell, literal, serviceWithLabels } from './cli/labels.ts';
