/**
 * `weir cluster backup` saves a cluster's configuration from etcd to a file, from which a lost cluster can be created
 * again. This list has the key prefixes of the entries that the file contains. All other entries are left out: they are
 * secret, or belong to single hosts, which publish them again.
 */
export const BACKED_UP = [
  'encryption/',
  'floating/',
  'mesh/self',
  'networks/',
  'policy/',
  'services/',
] as const;
