/**
 * Connects this cluster with others. Only a cluster that has run `weir mesh init` loads this folder.
 * Guarantees: packets between clusters are encrypted or dropped. Another cluster learns only of mesh networks. Nothing
 * that it sends is used unchecked.
 */
export { Mesh } from './mesh.ts';
export type { MeshOptions } from './options.ts';
