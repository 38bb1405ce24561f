/**
 * Declares the agent's setting `mesh-address`. In a mesh of clusters, the hosts of other clusters connect to this host.
 * Behind NAT they need another address for that than the one that it uses in its own cluster.
 */
import { address, defineSettings, optional, type ValuesOf } from '../../base/feature/index.ts';

const MESH = {
  meshAddress: {
    placeholder: '<ip>',
    help: 'address at which other clusters reach this host, if it is behind NAT (default: its node address)',
    fallback: '',
    read: optional(address),
  },
};

export interface MeshConfig extends ValuesOf<typeof MESH> {}

export const meshAddressSettings = defineSettings<MeshConfig>({ 'Several clusters': MESH });
