/** Many IPv4 connections that differ in the port of the client. */
import { testRun } from '../../base/kernel/index.ts';
import { client, partner, web } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { packetFrom } from './case.ts';
import { readDatagram } from './datagram.ts';
import type { Rig } from './rig.ts';

/** A packet of each connection, with its sender. The first one is from the client. */
type Step = readonly [Role, Packet];

const [SOURCE_PORT, DESTINATION_PORT] = [34, 36];
const [PASSED, REDIRECTED] = [0, 7];
const [FIRST_PORT, PORTS] = [1024, 30_000];

const up = (flags: string): Step => [client, packetFrom(client, web.ip).tcp({ flags })];
const down = (flags: string): Step => [web, packetFrom(web, client.ip).tcp({ sourcePort: 80, flags })];

/** Connections from `client` to `web` that stay open, or are closed at once. */
export const OPENED = [up('S'), down('SA'), up('A')];
export const SHORT = [...OPENED, up('FA'), down('FA'), up('A')];

const isForWorld = (packet: Packet): boolean => readDatagram(packet.bytes())?.destination === partner.ip;

/** Sends the steps of each connection until one is dropped. Returns the number of connections without a drop. */
export function flood(rig: Rig, steps: readonly Step[], count: number, first = 0): number {
  const frames = steps.map(([role, packet]) => ({
    data: packet.bytes(),
    context: { ifindex: rig.ifindex(role.name), ingressIfindex: 0 },
    forwards: rig.way === 'stack' && isForWorld(packet) ? PASSED : REDIRECTED,
    port: role === steps[0]![0] ? SOURCE_PORT : DESTINATION_PORT,
  }));
  const passes = (number: number): boolean =>
    frames.every(({ data, context, forwards, port }) => {
      data.writeUInt16BE(FIRST_PORT + (number % PORTS), port);
      return testRun(rig.programFd('from_container'), { data, context }).retval === forwards;
    });
  return Array.from({ length: count }, (_, at) => first + at).filter(passes).length;
}
