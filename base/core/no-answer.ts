/**
 * The message of the error when the agent of another host in the cluster has not answered a request. It is a shared
 * constant so that `weir observe` can recognize it: that command prints "host X does not answer" with the error's
 * message, and omits this one, which would add nothing.
 */
export const NO_ANSWER = 'no answer';
