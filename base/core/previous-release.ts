/**
 * The oldest release from which a running host can be upgraded, and with which it works in a cluster or a mesh. Stored
 * data has no such limit.
 */
export const PREVIOUS_RELEASE = '0.5.0';

/** What to do on a host that runs an older release, if this one is installed there or is about to be. */
export const UPGRADE_ADVICE = `upgrade it to ${PREVIOUS_RELEASE} first, or install this release there and reboot`;

/** Whether a version, such as "0.4.0", is before `PREVIOUS_RELEASE`. An empty one is unknown, and so is not. */
export function isTooOld(version: string): boolean {
  return version !== '' && version.localeCompare(PREVIOUS_RELEASE, 'en', { numeric: true }) < 0;
}
