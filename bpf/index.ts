/**
 * The entry of the package bpf/, through which the agent uses the datapath. It exports their loader, typed access to
 * their maps, and the stream of their events. This package makes no policy decisions and does not know Docker.
 *
 * The TypeScript layouts of the maps are generated from the C types (BTF). Programs are replaced without a gap. Maps
 * and links are pinned, so traffic continues while the agent is stopped. Addresses in maps have 16 bytes, with IPv4
 * mapped into IPv6; identities and policy generations are in host byte order.
 */
export { Conversion } from './loader/conversion.ts';
export * from './drop-reason.ts';
export type { Event } from './event.ts';
export { EventStream, type RawEvent } from './maps/event-stream.ts';
export * from './layout.gen.ts';
export { EMPTY_CONFIG, MAPS, type Maps, openMaps, SIZABLE, type SizableMap } from './maps/maps.ts';
export { openResolverMaps, openSiblingMaps, RESOLVER_MAPS } from './maps/maps.ts';
export type { ResolverMaps, SiblingMaps } from './maps/maps.ts';
export { DatapathObject, loadEarly } from './loader/object.ts';
export type { DatapathOptions, EarlyLoad, ProgramName, UplinkProgram } from './loader/object.ts';
export { hasOldDatapath } from './loader/old-datapath.ts';
export { mapSizesFor } from './loader/map-sizes.ts';
export { attachSockets, connectedSockets, lacksSocketPrograms } from './loader/sockets.ts';
export { BlockObject, type BlockMaps, type BlockProgram } from './loader/block-object.ts';
export { loadResolver } from './loader/resolver-object.ts';
export { attachQueryGate, detachQueryGate, hasQueryGate, probeQueryGate } from './loader/query-gate.ts';
