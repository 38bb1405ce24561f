/** The compiled `relay.c`. */
import { fileURLToPath } from 'node:url';

/** The path is the same from this folder and from the bundle. scripts/runtime-files follows it. */
export const RELAY_PROGRAM = fileURLToPath(new URL('../cni/relay', import.meta.url));
/** Where it looks for the agent. Runtimes do not pass it WEIR_RUN_DIR reliably. */
export const RELAY_RUN_DIR = '/run/weir';
/** A text that every version contains. */
export const RELAY_MARK = 'CNI weir plugin v';
