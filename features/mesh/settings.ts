/** The settings of a mesh of clusters. */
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
