/**
 * After a floating address has moved, the network must learn to send its packets to the new host. This file has the
 * interface for the methods that announce it.
 *
 * The user chooses the method with `weir floating add --announce`. `arp` uses neighbour-announcer.ts, and `hook` runs
 * the user's program (hook-announcer.ts). `route` needs no announcer, because a routing daemon exports the address.
 */
import type { Link } from '../../base/kernel/index.ts';

export interface Announcer {
  /**
   * Begins to announce an address, or begins again because another host may have announced it. `link` is the uplink that
   * has the address.
   */
  start(address: string, link: Link): void;
  /** Stops announcing the address, because another host announces it. This host still has the address. */
  pause(address: string): void;
  /** Ends the announcement after this host has released the address. */
  stop(address: string): void;
  /**
   * Sends the announcements that are due. `start` and `stop` only schedule the work, so call this after them, and
   * regularly.
   */
  run(): void;
  /** Whether it is possible that the network sends packets for the address to this host. */
  isAnnounced(address: string): boolean;
  /** Returns why the last attempts for an address have failed, and their number. */
  failureOf(address: string): { reason: string; count: number } | undefined;
}
