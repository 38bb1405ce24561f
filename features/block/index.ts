/**
 * Block lists: source addresses whose packets the host drops, for itself and all containers. Guarantees: a change is
 * stored and in force when its call resolves, and a refused one changes nothing. Entries stay in force, and expire,
 * without the agent. Without entries and XDP, nothing is in the kernel. Note: each host has its own lists.
 * If a host relays a client to a service's backend on another host, the lists of both hosts apply.
 *
 * A list can also have domains, which containers cannot resolve. While the agent is stopped, all lookups wait.
 */
export { digestInTurns } from './in-turns.ts';
export { BlockLists } from './block-lists.ts';
export type { DomainLists } from './domains/domain-lists.ts';
export { Dropper } from './dropper/dropper.ts';
export { liftLists, loadAtBoot } from './load-at-boot.ts';
export type { Entries } from './entries.ts';
export type { Needed } from './exemptions.ts';
export { BLOCK_FOLDER } from './list-files.ts';
export { enclosing, prefixNumber, tryAddressPrefix } from './prefix.ts';
export { blockRoutes } from './routes.ts';
export type { Contact } from './scope.ts';
export { StoredLists } from './stored-lists.ts';
