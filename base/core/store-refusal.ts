/**
 * The file in the run folder in which an agent leaves the reason why it cannot start with its store or its datapath.
 * Commands that find no agent print it, so that `weir status` names the way to recover.
 */
export const STORE_REFUSAL_FILE = 'store-refusal';
