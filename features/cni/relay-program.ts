/** The compiled `relay.c`. */
import { installedPath } from '../../base/core/index.ts';

export const RELAY_PROGRAM = installedPath('dist/cni/relay');
/** Where it looks for the agent. Runtimes do not pass it WEIR_RUN_DIR reliably. */
export const RELAY_RUN_DIR = '/run/weir';
/** A text that every version contains. */
export const RELAY_MARK = 'CNI weir plugin v';
