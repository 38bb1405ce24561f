/** The settings of a mesh of clusters. */
import { address, optional } from './value.ts';

export const MESH = {
  meshAddress: {
    placeholder: '<ip>',
    help: 'address at which other clusters reach this host, if it is behind NAT (default: its node address)',
    fallback: '',
    read: optional(address),
  },
};

/** Folder of the private key, in the state folder. */
export const MESH_FOLDER = 'mesh';
