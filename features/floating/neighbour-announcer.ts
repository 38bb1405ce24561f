/** Announces addresses with gratuitous ARP and neighbour advertisements. They can be lost, so they are repeated. */
import { type Clock, describeError } from '../../base/core/index.ts';
import { type Link, PacketSocket } from '../../base/kernel/index.ts';
import type { Announcer } from './announcer.ts';
import { announcementFrames } from './frames.ts';

/** Times after the start, in seconds. */
const SCHEDULE = [0, 1, 2, 5, 10];
const REPEAT_SECONDS = 60;
const RETRY_MS = 1_000;

interface Announcement {
  link: Link;
  sent: number;
  dueAt: number;
  failure?: { reason: string; count: number } | undefined;
}

export function sendFrames(ifindex: number, frames: readonly Buffer[]): void {
  using socket = new PacketSocket(ifindex);
  for (const frame of frames) socket.send(frame);
}

export class NeighbourAnnouncer implements Announcer {
  readonly #clock: Clock;
  readonly #send: typeof sendFrames;
  readonly #all = new Map<string, Announcement>();

  constructor(clock: Clock, send = sendFrames) {
    this.#clock = clock;
    this.#send = send;
  }

  start(address: string, link: Link): void {
    this.#all.set(address, { link, sent: 0, dueAt: this.#clock.now(), failure: this.failureOf(address) });
  }

  pause(address: string): void {
    const announcement = this.#all.get(address);
    if (announcement !== undefined) announcement.dueAt = Infinity;
  }

  stop(address: string): void {
    this.#all.delete(address);
  }

  run(): void {
    for (const [address, announcement] of this.#all)
      if (announcement.dueAt <= this.#clock.now()) this.#announce(address, announcement);
  }

  isAnnounced(address: string): boolean {
    return this.#all.has(address);
  }

  failureOf(address: string): Announcement['failure'] {
    return this.#all.get(address)?.failure;
  }

  #announce(address: string, announcement: Announcement): void {
    const { link, sent, failure } = announcement;
    try {
      this.#send(link.index, announcementFrames(address, link.mac));
      const [at = 0, next = at + REPEAT_SECONDS] = SCHEDULE.slice(sent);
      announcement.dueAt = this.#clock.now() + (next - at) * 1_000;
      announcement.sent++;
      announcement.failure = undefined;
    } catch (error) {
      announcement.dueAt = this.#clock.now() + RETRY_MS;
      announcement.failure = {
        reason: `${link.name}: ${describeError(error)}`,
        count: (failure?.count ?? 0) + 1,
      };
    }
  }
}
