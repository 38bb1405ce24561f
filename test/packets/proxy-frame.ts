/** The Ethernet headers on the device to the proxy for requests. */
import type { Packet } from '../support/packet.ts';

const PREFIX = '02:77:6c:37';
const PROXY_MAC = `${PREFIX}:ff:ff`;

/** Returns a packet as the proxy receives it. Those of its own connections have slot 0. */
export function withSlot(packet: Packet, slot: number): Packet {
  const digits = slot.toString(16).padStart(4, '0');
  return packet.ethernet({
    source: `${PREFIX}:${digits.slice(0, 2)}:${digits.slice(2)}`,
    destination: PROXY_MAC,
  });
}

/** Returns a packet as the proxy sends it. */
export function sentByProxy(packet: Packet): Packet {
  return packet.ethernet({ source: PROXY_MAC, destination: `${PREFIX}:00:00` });
}
