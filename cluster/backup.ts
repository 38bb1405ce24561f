/**
 * Key prefixes of the entries in a backup of a cluster. All other entries are secret, or belong to hosts, which
 * publish them again.
 */
export const BACKED_UP = [
  'encryption/',
  'floating/',
  'mesh/self',
  'networks/',
  'policy/',
  'services/',
] as const;
