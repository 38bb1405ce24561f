/**
 * Reports how each running container is protected. It changes nothing.
 *
 * Guarantee: a direction is `restricted` or `cut` only if the entries of the policy map restrict it, and the container has no
 * way around them. What cannot be checked is `unknown`.
 */
export { BRIDGES_OFF } from './advice.ts';
export { CUT_LABEL, cutNames } from './cut-names.ts';
export type { Ps } from './ps.ts';
