/** Published ports for tests, with packets of clients and servers. */
import { StackTag } from '../../bpf/index.ts';
import type { Service, ServiceKey } from '../../bpf/index.ts';
import type { Cast, Role } from '../support/cast.ts';
import { is6, Packet } from '../support/packet.ts';
import { arriving, delivered, packetFrom, packetTo, pass, translated } from './case.ts';
import type { Case, Where } from './case.ts';
import type { Rig } from './rig.ts';
import type { Way } from './way.ts';

export const PORT = 8080;
export const TCP = 6;
const UDP = 17;
const NEXT_HOP = '02:88:00:00:00:02';

function publishPort(rig: Rig, key: ServiceKey, target: Service): void {
  const { protocol, ...frontend } = key;
  rig.maps.service.set(key, target);
  if (is6(key.address) === is6(target.address))
    rig.maps.frontend.set(
      { address: target.address, port: target.port, protocol },
      { ...target, ...frontend },
    );
}

/**
 * Publishes port 8080 for port 80 of a container, and port 5353 for its port 53. Default: on all addresses of the
 * host.
 */
export function publish(rig: Rig, to: Role, address: string = is6(to.ip) ? '::' : '0.0.0.0'): void {
  for (const [port, protocol, target] of [
    [PORT, TCP, 80],
    [5353, UDP, 53],
  ] as const)
    publishPort(
      rig,
      { address, port, protocol },
      { address: to.ip, port: target, flags: 0, id: 1, slots: 0, affinity: 0 },
    );
}

/** Packets to and from the published ports of web, and functions to publish them. */
export interface Publication {
  /** Publishes the ports and sends the given packets. */
  published(...packets: [Where, Packet][]): (rig: Rig) => void;
  /** A packet from the next hop to the host. */
  toUplink(source: string): Packet;
  /** The first packet of a connection from the world, as it arrives and as web receives it, and web's reply. */
  call: Packet;
  callInside: Packet;
  reply: Packet;
  /** The first packet of a connection from a container to the published port, at the uplink's address. */
  hairpin(from: Role): Packet;
}

export function publicationOf({ web, world, uplink }: Cast): Publication {
  const toUplink = (source: string): Packet =>
    new Packet()
      .ethernet({ source: NEXT_HOP, destination: uplink.mac })
      .ip({ source, destination: uplink.ip });
  return {
    published:
      (...packets) =>
      (rig) => {
        publish(rig, web);
        for (const [where, packet] of packets) pass(rig, where, packet);
      },
    toUplink,
    call: toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: PORT }),
    callInside: packetTo(web, world.ip).tcp({ sourcePort: 5000, destinationPort: 80 }),
    reply: packetFrom(web, world.ip).tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' }),
    hairpin: (from) => packetFrom(from, uplink.ip).tcp({ sourcePort: 5000, destinationPort: PORT }),
  };
}

type Outcome = Pick<Case, 'verdict' | 'becomes'>;

const unchanged = (): Outcome => ({ verdict: 'stack' });

/** A connection from the world to the published port of web, as the programs see it on a way. */
export interface Entrance {
  /** Where the client's packets arrive, and the first of them. */
  outside: Where;
  call: Packet;
  /** The return value for forwarded packets in both directions. */
  forwards: number;
  /** Returns the outcome of a client's packet that web receives as `inside`. */
  received: (inside: Packet) => Outcome;
  /** Returns the outcome of a TCP reply of web. */
  replied: (reply: Packet) => Outcome;
}

export function entranceOf(cast: Cast, way: Way): Entrance {
  const { web, uplink } = cast;
  const { call, callInside } = publicationOf(cast);
  if (way === 'stack')
    return {
      outside: translated(web),
      call: callInside,
      forwards: 0,
      received: unchanged,
      replied: unchanged,
    };
  return {
    outside: arriving,
    call,
    forwards: 7,
    received: (inside) => ({ verdict: 'redirect', becomes: delivered(inside, web) }),
    replied: (reply) => ({
      verdict: 'redirect',
      becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: PORT }),
    }),
  };
}

/** Returns where the packets of a client arrive that only the programs can translate; see bpf/lib/stack/input.h. */
export function inputOn(way: Way, rig: Rig): Where {
  if (way === 'direct') return arriving;
  const mark = rig.ifindex(arriving.device);
  return { program: 'from_loopback', device: arriving.device, priority: StackTag.STACK_INPUT, mark };
}
