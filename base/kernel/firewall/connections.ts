/**
 * Reads, adds and deletes entries of netfilter's connection tracking (conntrack) through netlink, as the command
 * `conntrack` does. An entry keeps the NAT and the labels that a connection got earlier, so weir has to delete or
 * change entries when its firewall rules change. It adds entries to keep connections open when their address moves to
 * another host. Labels here are conntrack labels: 128 bits per connection that firewall rules can set and test.
 *
 * This is the kernel's own table, not the map `weir_ct` of weir's BPF programs. The constants are the CTA_* and IPS_*
 * numbers of linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_common.h.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ipFamily, TCP } from '../../core/index.ts';
import type { Family } from '../../core/index.ts';
import { KernelError } from '../failure.ts';
import {
  address,
  addressText,
  bytes,
  decodeAttributes,
  nested,
  readNested,
  u16be,
  u32,
  u32be,
  u8,
} from '../netlink/attribute.ts';
import type { Attributes } from '../netlink/attribute.ts';
import { FLAG } from '../netlink/message.ts';
import { NetlinkSocket } from '../netlink/socket.ts';
import { dump, dumpInParts, isUnsupported } from './dump.ts';
import { labelBytes } from './expressions.ts';
import { closeSoon } from './late-closing.ts';
import { NETFILTER } from './nftables.ts';

const MESSAGE = { create: 1 << 8, get: (1 << 8) | 1, delete: (1 << 8) | 2 } as const; // NFNL_SUBSYS_CTNETLINK
const ENTRY = {
  original: 1,
  reply: 2,
  status: 3,
  state: 4,
  sourceNat: 6,
  timeout: 7,
  id: 12,
  destinationNat: 13,
  zone: 18,
  labels: 22,
  labelsMask: 23,
  filter: 25,
} as const;
const TUPLE = { addresses: 1, transport: 2 } as const;
const TRANSPORT = { protocol: 1, source: 2, destination: 3 } as const;
/** The number of each family, and its attributes for addresses in a tuple and in a translation. */
const FAMILIES = {
  4: { number: 2, source: 1, destination: 2, nat: 1 },
  6: { number: 10, source: 3, destination: 4, nat: 4 },
} as const;
const HEADER = 4;
const NAT_PORTS = 3;
const FILTER = { original: 1, reply: 2, bySource: 1, byProtocol: 1 << 3, byPort: 1 << 5 } as const;
const STATUS = {
  replied: 1 << 1,
  assured: 1 << 2,
  confirmed: 1 << 3,
  snat: 1 << 4,
  dnat: 1 << 5,
  offloaded: 1 << 14,
} as const;
const TCP_ESTABLISHED = 3;
/** State ESTABLISHED. Both ends use SACK, and their windows are not checked, because their scale is not known. */
const ESTABLISHED = nested(
  ENTRY.state,
  nested(1, u8(1, TCP_ESTABLISHED), bytes(4, Buffer.of(10, 10)), bytes(5, Buffer.of(10, 10))),
);

export interface AddressAndPort {
  address: string;
  port: number;
}

export interface TrackedConnection {
  protocol: number;
  /** The source of the first packet, before NAT. `destination` is from the same packet. */
  source: AddressAndPort;
  destination: AddressAndPort;
  /** The source after NAT, if netfilter translates it. `newDestination` is the same for the destination. */
  newSource?: AddressAndPort | undefined;
  newDestination?: AddressAndPort | undefined;
  /** Whether it has the conntrack label that was passed to `TrackedConnections`. */
  hasLabel: boolean;
  /** Whether it is in a flowtable. */
  isOffloaded?: true;
}

/**
 * A filter for the connections that the kernel lists: all, those of IPv6, those with an IPv4 source address in the
 * original or the reply direction, or those of a protocol and destination port.
 */
export type Among =
  | 'all'
  | 'IPv6'
  | { address: string; side: 'original' | 'reply' }
  | { protocol: number; port?: number };

function decodeEnd(tuple: Attributes, family: Family, side: 'source' | 'destination'): AddressAndPort {
  return {
    address: addressText(readNested(tuple, TUPLE.addresses).get(FAMILIES[family][side]) ?? Buffer.alloc(4)),
    port: readNested(tuple, TUPLE.transport).get(TRANSPORT[side])?.readUInt16BE() ?? 0,
  };
}

/** Decodes an entry. `label` is the number of the conntrack label that `hasLabel` reports. */
function decode(entry: Attributes, family: Family, label = 0): TrackedConnection {
  const status = entry.get(ENTRY.status)?.readUInt32BE() ?? 0;
  const [original, reply] = [readNested(entry, ENTRY.original), readNested(entry, ENTRY.reply)];
  return {
    protocol: readNested(original, TUPLE.transport).get(TRANSPORT.protocol)?.readUInt8() ?? 0,
    source: decodeEnd(original, family, 'source'),
    destination: decodeEnd(original, family, 'destination'),
    // the reply direction has the translated addresses, with source and destination swapped
    newSource: status & STATUS.snat ? decodeEnd(reply, family, 'destination') : undefined,
    newDestination: status & STATUS.dnat ? decodeEnd(reply, family, 'source') : undefined,
    ...((status & STATUS.offloaded) !== 0 && { isOffloaded: true }),
    hasLabel: ((entry.get(ENTRY.labels)?.[label >> 3] ?? 0) & (1 << (label & 7))) !== 0,
  };
}

function encodeTuple(type: number, protocol: number, from: AddressAndPort, to: AddressAndPort): Buffer {
  const { source, destination } = FAMILIES[ipFamily(from.address)];
  const ports = [u16be(TRANSPORT.source, from.port), u16be(TRANSPORT.destination, to.port)];
  return nested(
    type,
    nested(TUPLE.addresses, address(source, from.address), address(destination, to.address)),
    nested(TUPLE.transport, u8(TRANSPORT.protocol, protocol), ...ports),
  );
}

function encodeNat(type: number, to: AddressAndPort | undefined): Buffer[] {
  if (to === undefined) return [];
  const { nat } = FAMILIES[ipFamily(to.address)];
  return [nested(type, address(nat, to.address), nested(NAT_PORTS, u16be(1, to.port)))];
}

function encodeHeader(family: Family): Buffer {
  return Buffer.of(FAMILIES[family].number, 0, 0, 0);
}

function encodeFilter(among: Among): Buffer[] {
  const filter = (flags: number, tuple: Buffer, side: 'original' | 'reply' = 'original'): Buffer[] => [
    nested(ENTRY[side], tuple),
    nested(ENTRY.filter, u32(FILTER[side], flags)),
  ];
  if (typeof among === 'string') return [];
  if ('address' in among)
    return filter(
      FILTER.bySource,
      nested(TUPLE.addresses, address(FAMILIES[4].source, among.address)),
      among.side,
    );
  const protocol = u8(TRANSPORT.protocol, among.protocol);
  if (among.port === undefined) return filter(FILTER.byProtocol, nested(TUPLE.transport, protocol));
  return filter(
    FILTER.byProtocol | FILTER.byPort,
    nested(TUPLE.transport, protocol, u16be(TRANSPORT.destination, among.port)),
  );
}

/**
 * Returns the families to list for a filter. A filter by address is only for IPv4, because some kernels invert it for
 * IPv6.
 */
function askedFamilies(among: Among): Family[] {
  if (among === 'IPv6') return [6];
  return among !== 'all' && 'address' in among ? [4] : [4, 6];
}

/** Whether a connection is established. Those of protocols other than TCP always count as established. */
function isEstablished(entry: Attributes): boolean {
  const state = readNested(readNested(entry, ENTRY.state), 1).get(1)?.readUInt8();
  return (state ?? TCP_ESTABLISHED) === TCP_ESTABLISHED;
}

/** Whether both ends have sent, and TCP has not begun to close. */
function isOpen(entry: Attributes): boolean {
  return isEstablished(entry) && ((entry.get(ENTRY.status)?.readUInt32BE() ?? 0) & STATUS.replied) !== 0;
}

/** Returns the open connections. Those of protocols without ports have port 0. Throws KernelError. */
export function openTrackedConnections(): Omit<TrackedConnection, 'hasLabel'>[] {
  return askedFamilies('all').flatMap((family) => {
    const body = encodeHeader(family);
    return dump(NETFILTER.protocol, { type: MESSAGE.get, body, action: 'list the connections of netfilter' })
      .map((message) => decodeAttributes(message.subarray(body.length)))
      .flatMap((entry) => (isOpen(entry) ? decode(entry, family) : []));
  });
}

/**
 * Yields all connections of a protocol, and reads from the kernel only as far as the caller iterates. `label` is the
 * conntrack label that `hasLabel` reports. Throws KernelError.
 */
export function* trackedConnectionsOf(protocol: number, label: number): Generator<TrackedConnection> {
  for (const family of askedFamilies('all')) {
    const body = Buffer.concat([encodeHeader(family), ...encodeFilter({ protocol })]);
    const request = { type: MESSAGE.get, body, action: 'list the connections of netfilter' };
    for (const message of dumpInParts(NETFILTER.protocol, request)) {
      const connection = decode(decodeAttributes(message.subarray(HEADER)), family, label);
      if (connection.protocol === protocol) yield connection; // before Linux 5.8, the kernel ignores the filter
    }
  }
}

/**
 * Returns the connection whose replies have these ends, which are those of the server's socket; undefined if netfilter
 * does not track it. Throws KernelError.
 */
export function findTrackedConnection(
  protocol: number,
  server: AddressAndPort,
  client: AddressAndPort,
): Omit<TrackedConnection, 'hasLabel'> | undefined {
  const family = ipFamily(server.address);
  const header = encodeHeader(family);
  const body = Buffer.concat([header, encodeTuple(ENTRY.reply, protocol, server, client)]);
  let socket: NetlinkSocket | undefined;
  try {
    socket = new NetlinkSocket(NETFILTER.protocol);
    const [message] = socket.request({ type: MESSAGE.get, body, action: 'find a connection of netfilter' });
    return message && decode(decodeAttributes(message.subarray(header.length)), family);
  } catch (error) {
    if (isUnsupported(error)) return undefined; // also ENOENT
    throw error;
  } finally {
    socket?.close();
  }
}

/**
 * Removes the conntrack labels `among` (bit numbers from 0 to 127) from the established connections. Skips a connection
 * whose labels among these are exactly `unless`. Yields to other tasks between batches. Rejects with KernelError.
 */
export async function clearLabels(
  { among, unless }: Record<'among' | 'unless', readonly number[]>,
  signal?: AbortSignal,
): Promise<void> {
  const [mask, kept, none] = [labelBytes(...among), labelBytes(...unless), labelBytes()];
  const change = [bytes(ENTRY.labels, none), bytes(ENTRY.labelsMask, mask)];
  const [reader, writer] = [new NetlinkSocket(NETFILTER.protocol), new NetlinkSocket(NETFILTER.protocol)];
  const clear = (message: Buffer): void => {
    const entry = decodeAttributes(message.subarray(HEADER));
    const [tuple, zone] = [entry.get(ENTRY.original), entry.get(ENTRY.zone)];
    const present = mask.map((bits, at) => bits & (entry.get(ENTRY.labels)?.[at] ?? 0));
    if (tuple === undefined || none.equals(present) || kept.equals(present) || !isEstablished(entry)) return;
    const name = [nested(ENTRY.original, tuple), ...(zone ? [bytes(ENTRY.zone, zone)] : [])];
    const body = Buffer.concat([message.subarray(0, HEADER), ...name, ...change]);
    try {
      writer.request({ type: MESSAGE.create, body, action: 'change the labels of a connection' });
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === 'ENOENT')) throw error;
    }
  };
  try {
    const all = {
      type: MESSAGE.get,
      body: Buffer.alloc(HEADER),
      action: 'list the connections of netfilter',
    };
    for (const messages of reader.dumpInParts(all)) {
      messages.forEach(clear);
      await nextTurn();
      if (signal?.aborted === true) return;
    }
  } catch (error) {
    if (!isUnsupported(error)) throw error;
  } finally {
    closeSoon(reader);
    closeSoon(writer);
  }
}

/** Deletes and adds entries of netfilter's connection tracking. Methods throw KernelError. */
export class TrackedConnections {
  readonly #label: number;
  #socket: NetlinkSocket | undefined;

  /** `label` is the number of the conntrack label that `hasLabel` stands for. */
  constructor(label: number) {
    this.#label = label;
  }

  /** Deletes the connections that `selects` accepts. The kernel lists only those that match `among`, which saves time. */
  delete(among: Among, selects: (connection: TrackedConnection) => boolean): void {
    for (const family of askedFamilies(among)) {
      const header = encodeHeader(family);
      const body = Buffer.concat([header, ...encodeFilter(among)]);
      for (const message of this.#open().dump({
        type: MESSAGE.get,
        body,
        action: 'list the connections of netfilter',
      })) {
        const entry = decodeAttributes(message.subarray(header.length));
        const tuple = entry.get(ENTRY.original);
        // a request without a tuple would delete all entries
        if (tuple === undefined || !selects(decode(entry, family, this.#label))) continue;
        const details = [...entry].filter(([type]) => type === ENTRY.id || type === ENTRY.zone);
        this.#remove(
          header,
          nested(ENTRY.original, tuple),
          ...details.map(([type, value]) => bytes(type, value)),
        );
      }
    }
  }

  /**
   * Adds an established connection, and deletes those that have its addresses and ports before or after translation. The
   * entry expires after `seconds` without a packet.
   */
  replace(connection: TrackedConnection, seconds: number): void {
    const { protocol, source, destination, newSource, newDestination, hasLabel } = connection;
    const header = encodeHeader(ipFamily(source.address));
    const original = encodeTuple(ENTRY.original, protocol, source, destination);
    this.#remove(header, original);
    this.#remove(
      header,
      encodeTuple(ENTRY.original, protocol, newDestination ?? destination, newSource ?? source),
    );
    const body = Buffer.concat([
      header,
      original,
      encodeTuple(ENTRY.reply, protocol, destination, source),
      u32be(ENTRY.status, STATUS.replied | STATUS.assured | STATUS.confirmed),
      u32be(ENTRY.timeout, seconds),
      ...encodeNat(ENTRY.sourceNat, newSource),
      ...encodeNat(ENTRY.destinationNat, newDestination),
      ...(protocol === TCP ? [ESTABLISHED] : []),
      ...(hasLabel ? [bytes(ENTRY.labels, labelBytes(this.#label))] : []),
    ]);
    const flags = FLAG.create | FLAG.exclusive;
    this.#open().request({ type: MESSAGE.create, flags, body, action: 'add a connection to netfilter' });
  }

  close(): void {
    this.#socket?.close();
  }

  #remove(...parts: Buffer[]): void {
    try {
      const body = Buffer.concat(parts);
      this.#open().request({ type: MESSAGE.delete, body, action: 'delete a connection of netfilter' });
    } catch (error) {
      if (!(error instanceof KernelError && error.errno === 'ENOENT')) throw error;
    }
  }

  #open(): NetlinkSocket {
    return (this.#socket ??= new NetlinkSocket(NETFILTER.protocol));
  }
}
