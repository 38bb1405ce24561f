/**
 * Makes the machines of the LAN send packets for a floating address to this host. Such an address belongs to a service,
 * and moves to another host when one fails. After a move, the neighbours still have the previous host's MAC address in
 * their caches. So this file sends gratuitous ARP for IPv4, and neighbour advertisements for IPv6. These packets can be
 * lost, so they are repeated.
 */
import { type Clock, describeError, ICMP6 } from '../../base/core/index.ts';
import { type Link, PacketSocket } from '../../base/kernel/index.ts';
import type { Announcer } from './announcer.ts';
import { addressBytes, ipFamily } from '../../base/core/index.ts';

/** When an address is announced, in seconds after the start. */
const SCHEDULE = [0, 1, 2, 5, 10];
/** The interval after the last entry of `SCHEDULE`. */
const REPEAT_SECONDS = 60;
const RETRY_MS = 1_000;
const ALL_NODES = addressBytes('ff02::1');

interface Announcement {
  link: Link;
  /** The number of announcements since the start, which is the position in `SCHEDULE`. */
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
  readonly #byAddress = new Map<string, Announcement>();

  constructor(clock: Clock, send = sendFrames) {
    this.#clock = clock;
    this.#send = send;
  }

  start(address: string, link: Link): void {
    this.#byAddress.set(address, {
      link,
      sent: 0,
      dueAt: this.#clock.now(),
      failure: this.failureOf(address),
    });
  }

  pause(address: string): void {
    const announcement = this.#byAddress.get(address);
    if (announcement !== undefined) announcement.dueAt = Infinity;
  }

  stop(address: string): void {
    this.#byAddress.delete(address);
  }

  run(): void {
    for (const [address, announcement] of this.#byAddress)
      if (announcement.dueAt <= this.#clock.now()) this.#announce(address, announcement);
  }

  isAnnounced(address: string): boolean {
    return this.#byAddress.has(address);
  }

  failureOf(address: string): Announcement['failure'] {
    return this.#byAddress.get(address)?.failure;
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

/**
 * Builds the Ethernet frames that announce the new MAC address of an IP address: gratuitous ARP packets (RFC 5227 §3),
 * or an unsolicited neighbour advertisement (RFC 4861 §7.2.6).
 */
export function announcementFrames(address: string, mac: string): Buffer[] {
  const [macBytes, bytes] = [hex(mac.replaceAll(':', '')), addressBytes(address)];
  // `bytes` has 16 bytes for both families. An IPv4 address is in the last four.
  if (ipFamily(address) === 6) return [advertisement(bytes, macBytes)];
  // Both are sent, because some devices accept only a request, and others only a reply.
  return [arp(1, bytes.subarray(12), macBytes), arp(2, bytes.subarray(12), macBytes)];
}

/** Builds a broadcast ARP request (operation 1) or reply (2), with `address` as both sender and target. */
function arp(operation: 1 | 2, address: Buffer, mac: Buffer): Buffer {
  const ethernet = [hex('ffffffffffff'), mac, hex('0806')];
  const header = hex(`000108000604000${operation}`); // Ethernet, IPv4, lengths of their addresses
  const target = operation === 1 ? Buffer.alloc(6) : mac;
  return Buffer.concat([...ethernet, header, mac, address, target, address]);
}

/** Builds a neighbour advertisement for all nodes (ff02::1, with the MAC address 33:33:00:00:00:01). */
function advertisement(address: Buffer, mac: Buffer): Buffer {
  // The message has type 136 with the flag "override", the target, and the option "target link-layer address".
  const message = Buffer.concat([hex('8800000020000000'), address, hex('0201'), mac]);
  const pseudoHeader = [address, ALL_NODES, Buffer.from([0, message.length, 0, ICMP6])];
  message.writeUInt16BE(internetChecksum(Buffer.concat([...pseudoHeader, message])), 2);
  // The IPv6 header has version 6, the payload length, the next header, and the hop limit 255 that NDP requires.
  const header = Buffer.from([0x60, 0, 0, 0, 0, message.length, ICMP6, 255]);
  return Buffer.concat([hex('333300000001'), mac, hex('86dd'), header, address, ALL_NODES, message]);
}

function internetChecksum(bytes: Buffer): number {
  let sum = 0;
  for (let at = 0; at < bytes.length; at += 2) sum += bytes.readUInt16BE(at);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  return sum ^ 0xffff;
}

function hex(text: string): Buffer {
  return Buffer.from(text, 'hex');
}
