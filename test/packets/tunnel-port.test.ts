/** The tunnel port identifies hosts by their source address, so only hosts may send to it with such an address. */
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { arriving, leaving, packetFrom, runCases } from './case.ts';
import type { Case, Where } from './case.ts';
import type { Rig } from './rig.ts';

const PORT = 8472;
const REMOTE_NODE = 6;
const ROUTING = 43;
const behindBridge: Where = { program: 'from_uplink', device: 'bridge' };

for (const { family, web, bridge, uplink, world } of CASTS) {
  const is4 = family === 'IPv4';
  const other = is4 ? '192.0.2.77' : '2001:db8::77';
  /** Another host has the address. */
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
    rig.maps.ipcache.set({ prefixLength: 128, address: other }, entry);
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
    ],
    family,
  );
}
