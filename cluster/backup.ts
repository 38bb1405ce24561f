/**
 * Key prefixes of the entries in a backup of a cluster. All other entries belong to hosts, which publish them again.
 */
export const BACKED_UP = ['encryption/', 'floating/', 'networks/', 'policy/', 'services/'] as const;
