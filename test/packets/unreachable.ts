/** Replies of the gateway to undeliverable packets of containers: ICMP errors and TCP resets. */
import { addressFromBytes } from '../../base/core/index.ts';
import type { ProgramName } from '../../bpf/index.ts';
import { GATEWAY, ROLES } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { is6, Packet } from '../support/packet.ts';
import { readDatagram, TCP } from './datagram.ts';

/** Returns an ICMP error of the gateway for a packet that a container has sent. */
export function icmpError(
  role: Role,
  packet: Packet,
  { type, code, mtu = 0 }: { type: number; code: number; mtu?: number },
): Packet {
  const source = readDatagram(packet.bytes())?.source ?? role.ip;
  return new Packet()
    .ethernet({ source: role.gatewayMac, destination: role.mac })
    .ip({ source: GATEWAY[is6(source) ? 6 : 4], destination: source, id: 0 })
    .icmp({ type, code, id: 0, sequence: mtu })
    .quoting(packet);
}

/** Returns the TCP reset that refuses a connection of a container, or undefined for other packets. */
function reset(role: Role, packet: Packet): Packet | undefined {
  const opened = readDatagram(packet.bytes());
  if (opened?.protocol !== TCP || !opened.isOpening) return undefined;
  const { from, to } = opened;
  return new Packet()
    .ethernet({ source: role.gatewayMac, destination: role.mac })
    .ip({ source: to.ip, destination: from.ip, id: 0 })
    .tcp({
      ...{ sourcePort: to.port, destinationPort: from.port, flags: 'RA' },
      ...{ sequence: 0, acknowledgement: 2, window: 0 },
    });
}

/** Whether a frame is such an ICMP error. */
export function isUnreachable(frame: Buffer): boolean {
  const isIpv4 = frame.readUInt16BE(12) === 0x0800;
  const [protocol, type, source] = isIpv4 ? [23, 34, 26] : [20, 54, 22];
  const gateway = isIpv4 ? frame.subarray(source, source + 4).join('.') : addressFromBytes(frame, source);
  return (
    frame.readUInt8(protocol) === (isIpv4 ? 1 : 58) &&
    (isIpv4 ? [3, 11] : [1, 3]).includes(frame.readUInt8(type)) &&
    gateway === GATEWAY[isIpv4 ? 4 : 6]
  );
}

/** Type and code of the error for IPv4 and for IPv6. */
const ERRORS: Partial<Record<string, [[number, number], [number, number]]>> = {
  DROP_STALE_OR_UNROUTABLE: [
    [3, 1],
    [1, 3],
  ],
  DROP_NO_BACKEND: [
    [3, 3],
    [1, 4],
  ],
  DROP_INTERNAL_NETWORK: [
    [3, 0],
    [1, 0],
  ],
  DROP_NO_UPLINK: [
    [3, 0],
    [1, 0],
  ],
  DROP_TTL_EXCEEDED: [
    [11, 0],
    [3, 0],
  ],
};

interface Dropped {
  where: { program: ProgramName; device: string };
  packet: Packet | Buffer;
  verdict: string;
  hasReply?: boolean;
}

/** Returns the reply to a dropped packet if its destination is unreachable or its TTL expired, else undefined. */
export function unreachable({ where, packet, verdict, hasReply = true }: Dropped): Packet | undefined {
  const role = ROLES.find(({ name }) => name === where.device);
  const errors = ERRORS[verdict];
  if (errors === undefined || role === undefined || !(packet instanceof Packet)) return undefined;
  if (!hasReply || where.program !== 'from_container') return undefined;
  const refusal = verdict === 'DROP_NO_BACKEND' ? reset(role, packet) : undefined;
  if (refusal !== undefined) return refusal;
  const [type, code] = errors[is6(readDatagram(packet.bytes())?.source ?? role.ip) ? 1 : 0];
  return icmpError(role, packet, { type, code });
}
