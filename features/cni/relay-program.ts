/**
 * Runtimes such as containerd and Podman run a small program as weir's network plugin: the "relay" (relay.c), which
 * passes each call to the agent. These are the facts about it that `weir cni install` needs to copy it into the
 * runtimes' plugin folders, and to update those copies later.
 */
import { installedPath } from '../../base/core/index.ts';

export const RELAY_PROGRAM = installedPath('dist/cni/relay');
/** The folder in which the relay looks for the agent. Runtimes do not pass it WEIR_RUN_DIR reliably. */
export const RELAY_RUN_DIR = '/run/weir';
/** A text that every version of the relay contains, by which an installed copy is recognized. */
export const RELAY_MARK = 'CNI weir plugin v';
