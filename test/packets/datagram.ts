/** A simple frame parser for the model of the fuzz test. It shares no code with the parser of the other tests. */
import { addressFromBytes } from '../../base/core/index.ts';

export const TCP = 6;
const FRAGMENT = 44;
const SYN = 2;
const SYN_ACK = 18;
const IPV4 = 0x0800;
const IPV6 = 0x86dd;

/** ICMP types of each IP version, by protocol number. */
const ICMP: Record<number, { echo: number; reply: number; errors: number[]; steering: number[] }> = {
  1: { echo: 8, reply: 0, errors: [3, 11, 12], steering: [5, 9, 10] },
  58: {
    ...{ echo: 128, reply: 129, errors: [1, 2, 3, 4] },
    steering: [130, 131, 132, 133, 134, 135, 136, 137, 138, 141, 142, 143, 148, 149, 151, 152, 153],
  },
};

interface End {
  ip: string;
  port: number;
}

/** A flow as in its packet. For ICMP echo the id is the initiator's port. */
export interface Flow {
  protocol: number;
  from: End;
  to: End;
  /** ICMP type, if it is not echo. */
  message: number;
}

export interface Datagram extends Flow {
  source: string;
  destination: string;
  /** Whether it can only be a reply: an echo reply or an ICMP error. */
  isReply: boolean;
  /** Whether it opens a connection and cannot be a reply. */
  isOpening: boolean;
  fragment: 'none' | 'first' | 'later';
  id: number;
}

/** An IP header without options, and the offset of its payload. */
interface Header {
  source: string;
  destination: string;
  protocol: number;
  l4: number;
  fragment: Datagram['fragment'];
  id: number;
}

export function turned({ protocol, from, to, message }: Flow): Flow {
  return { protocol, from: to, to: from, message };
}

/** Returns the ICMP type that policy uses as the port. */
export function typeOf({ protocol, message }: Flow): number | undefined {
  return message || ICMP[protocol]?.echo;
}

function ip4At(bytes: Buffer, at: number): string {
  return bytes.subarray(at, at + 4).join('.');
}

function header4(bytes: Buffer, at: number): Header | undefined {
  if (bytes.readUInt8(at) !== 0x45) return undefined;
  const cut = bytes.readUInt16BE(at + 6);
  return {
    ...{ source: ip4At(bytes, at + 12), destination: ip4At(bytes, at + 16) },
    ...{ protocol: bytes.readUInt8(at + 9), l4: at + 20, id: bytes.readUInt16BE(at + 4) },
    fragment: cut & 0x1fff ? 'later' : cut & 0x2000 ? 'first' : 'none',
  };
}

/** IPv4-mapped addresses are invalid here. */
function header6(bytes: Buffer, at: number): Header | undefined {
  if (bytes.readUInt8(at) >> 4 !== 6) return undefined;
  const [source, destination] = [addressFromBytes(bytes, at + 8), addressFromBytes(bytes, at + 24)];
  if (!source.includes(':') || !destination.includes(':')) return undefined;
  const next = bytes.readUInt8(at + 6);
  const whole = { source, destination, protocol: next, l4: at + 40, id: 0, fragment: 'none' } as const;
  if (next !== FRAGMENT) return whole;
  const cut = bytes.readUInt16BE(at + 42);
  return {
    ...{ ...whole, protocol: bytes.readUInt8(at + 40), l4: at + 48, id: bytes.readUInt32BE(at + 44) },
    fragment: cut & 0xfff8 ? 'later' : cut & 1 ? 'first' : 'none',
  };
}

/** Returns the flow of an IP packet. */
function flowOf(bytes: Buffer, { source, destination, protocol, l4 }: Header): Flow | undefined {
  const flow = { protocol, from: { ip: source, port: 0 }, to: { ip: destination, port: 0 }, message: 0 };
  const icmp = ICMP[protocol];
  if (icmp === undefined) {
    flow.from.port = bytes.readUInt16BE(l4);
    flow.to.port = bytes.readUInt16BE(l4 + 2);
    return flow;
  }
  const type = bytes.readUInt8(l4);
  if (type === icmp.echo) flow.from.port = bytes.readUInt16BE(l4 + 4);
  else if (type === icmp.reply) flow.to.port = bytes.readUInt16BE(l4 + 4);
  else if (icmp.steering.includes(type) || icmp.errors.includes(type)) return undefined;
  else flow.message = type;
  return flow;
}

function headerAt(bytes: Buffer, at: number, isSix: boolean): Header | undefined {
  const header = isSix ? header6(bytes, at) : header4(bytes, at);
  return header?.protocol === (isSix ? 1 : 58) ? undefined : header;
}

/** Returns the IP header of a frame, padded for further reads. */
function readHeader(frame: Buffer): { bytes: Buffer; header: Header; isSix: boolean } | undefined {
  const isSix = frame.readUInt16BE(12) === IPV6;
  if ((!isSix && frame.readUInt16BE(12) !== IPV4) || frame.length < (isSix ? 54 : 34)) return undefined;
  const bytes = Buffer.concat([frame, Buffer.alloc(150)]);
  const header = headerAt(bytes, 14, isSix);
  return header && { bytes, header, isSix };
}

/** Returns the flow that an ICMP error quotes, in the direction of the error. */
function quotedAt(bytes: Buffer, at: number, isSix: boolean): Flow | undefined {
  const header = headerAt(bytes, at, isSix);
  const quoted = header && flowOf(bytes, header);
  return quoted && turned(quoted);
}

/** Parses a frame. Returns undefined for invalid packets, such as those with options. */
export function readDatagram(frame: Buffer): Datagram | undefined {
  const read = readHeader(frame);
  if (read === undefined) return undefined;
  const { bytes, isSix, header } = read;
  const { source, destination, fragment, id, protocol, l4 } = header;
  const about = { source, destination, fragment, id, isReply: false, isOpening: false };
  if (fragment === 'later') {
    return {
      ...about,
      protocol,
      from: { ip: source, port: 0 },
      to: { ip: destination, port: 0 },
      message: 0,
    };
  }
  const icmp = ICMP[protocol];
  const type = bytes.readUInt8(l4);
  if (icmp?.errors.includes(type) === true) {
    const quoted = quotedAt(bytes, l4 + 8, isSix);
    return quoted && { ...about, ...quoted, isReply: true };
  }
  const flow = flowOf(bytes, header);
  const isReply = type === icmp?.reply;
  const isSyn = protocol === TCP && (bytes.readUInt8(l4 + 13) & SYN_ACK) === SYN;
  return flow && { ...about, ...flow, isReply, isOpening: isSyn || (icmp !== undefined && !isReply) };
}
