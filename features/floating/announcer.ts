/** Tells the network that this host has an address now. */
import type { Link } from '../../base/kernel/index.ts';

export interface Announcer {
  /** Begins to announce an address, or begins again because another host may have announced it. */
  start(address: string, link: Link): void;
  /** Announces the address no more, because another host does. This host still has it. */
  pause(address: string): void;
  /** Call it when this host has given the address up. */
  stop(address: string): void;
  /** Does what is due. */
  run(): void;
  /** Whether the network may send packets for the address to this host. */
  isAnnounced(address: string): boolean;
  /** Returns why the last attempts for an address have failed, and their number. */
  failureOf(address: string): { reason: string; count: number } | undefined;
}
