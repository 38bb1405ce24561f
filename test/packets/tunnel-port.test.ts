/** The tunnel port identifies hosts by their source address, so only hosts may send to it with such an address. */
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { arriving, inOrder, leaving, packetFrom, runCases } from './case.ts';
import type { Case, Where } from './case.ts';
import type { Rig } from './rig.ts';

const PORT = 8472;
const REMOTE_NODE = 6;
const [TCP, UDP, ROUTING, AUTHENTICATION] = [6, 17, 43, 51];
const behindBridge: Where = { program: 'from_uplink', device: 'bridge' };

for (const { family, web, bridge, uplink, world } of CASTS) {
  const is4 = family === 'IPv4';
  const other = is4 ? '192.0.2.77' : '2001:db8::77';
  const third = is4 ? '192.0.2.78' : '2001:db8::78';
  /** Other hosts have both addresses. */
  const cluster = (rig: Rig): void => {
    rig.configure({ overlay: 99 });
    rig.maps.uplink.set(rig.ifindex('bridge'), { ip4: '0.0.0.0', ip6: '::' });
    const entry = {
      identity: REMOTE_NODE,
      flags: 0,
      network: 0,
      tunnel: other,
      range: 0,
      announced: 0,
      groups: [],
    };
    for (const address of [other, third]) rig.maps.ipcache.set({ prefixLength: 128, address }, entry);
  };
  const from = (source: string, destination: string): Packet =>
    new Packet()
      .ethernet({ source: '02:99:00:00:00:02', destination: uplink.mac })
      .ip({ source, destination })
      .udp({ destinationPort: PORT });
  const plain = from(bridge.neighbour, other);
  const dropped = (name: string, where: Where, packet: Packet): Case => ({
    ...{ name: `drops ${name}`, where, given: cluster, packet },
    verdict: 'DROP_FOREIGN_SENDER',
  });
  const passed = (name: string, where: Where, packet: Packet): Case => ({
    ...{ name: `leaves ${name} to the host`, where, given: cluster, packet },
    verdict: 'untouched',
  });
  const headers = is4 ? Buffer.from([1, 1, 1, 0]) : Buffer.from([17, 0, 0, 0, 0, 0, 0, 0]);
  /** Each word looks like the port. */
  const long = plain.payload(Buffer.alloc(600, Buffer.from([PORT >> 8, PORT & 0xff])));
  const otherPort = plain.udp({ destinationPort: PORT + 1 });
  const behind = (count: number, packet: Packet): Packet => {
    const options = Array.from({ length: count }, (_, at) =>
      Buffer.concat([Buffer.from([at + 1 < count ? ROUTING : UDP, 1])], 16),
    );
    return packet.ip({ extension: ROUTING, options: Buffer.concat(options) });
  };
  const authenticated = plain.ip({
    extension: AUTHENTICATION,
    options: Buffer.concat([Buffer.from([UDP, 4])], 24),
  });
  const extensions = [
    passed(
      'a packet that ends before its extension header',
      behindBridge,
      new Packet().ip({ source: bridge.neighbour, destination: other, protocol: ROUTING }),
    ),
    dropped('a datagram behind six extension headers', behindBridge, behind(6, plain)),
    dropped('a datagram behind an authentication header', behindBridge, authenticated),
    dropped('a datagram whose port is behind too many extension headers', behindBridge, behind(7, otherPort)),
    passed('a datagram to another port behind six extension headers', behindBridge, behind(6, otherPort)),
  ];

  runCases(
    [
      dropped(
        'a datagram of a container',
        leaving(web),
        packetFrom(web, other).udp({ destinationPort: PORT }),
      ),
      dropped('a datagram from behind a bridge to another host', behindBridge, plain),
      dropped(
        'a datagram with IP options or extension headers',
        behindBridge,
        plain.ip({ options: headers, ...(!is4 && { extension: ROUTING }) }),
      ),
      dropped('a datagram with the source address of another host', behindBridge, from(other, uplink.ip)),
      dropped('a datagram that this host would masquerade for a machine', arriving, from(world.ip, other)),
      passed('a datagram of another host', arriving, from(other, uplink.ip)),
      passed('a datagram to another port', behindBridge, plain.udp({ destinationPort: PORT + 1 })),
      passed('a datagram to the world', behindBridge, from(bridge.neighbour, world.ip)),
      {
        ...dropped(
          'the first fragment of a datagram, and reports its addresses',
          behindBridge,
          long.fragment(0, 32),
        ),
        event: { source: bridge.neighbour, destination: other },
      },
      ...[8, 256].map((offset) =>
        passed(`the fragment at offset ${offset}`, behindBridge, long.fragment(offset, 32)),
      ),
      passed('a TCP segment to the port', behindBridge, plain.ip({ protocol: TCP })),
      passed('a datagram between two other hosts', arriving, from(third, other)),
      passed('a datagram of the world to this host', arriving, from(world.ip, uplink.ip)),
      passed('a frame of another protocol than IP', behindBridge, plain.ethernet({ type: 0x88b5 })),
      ...[0x8100, 0x88a8].flatMap((type) => [
        dropped(
          `a frame from a bridge with a second tag of type ${type}`,
          behindBridge,
          otherPort.ethernet({ type }),
        ),
        passed(
          `a frame from a network card with a second tag of type ${type}`,
          arriving,
          otherPort.ethernet({ type }),
        ),
      ]),
      {
        ...passed('a datagram without a cluster', behindBridge, plain),
        given: inOrder(cluster, (rig) => rig.configure({ overlay: 0 })),
      },
      ...(is4 ? [] : extensions),
    ],
    family,
  );
}
