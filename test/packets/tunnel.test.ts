/**
 * Packets from a tunnel, mostly after they got an Ethernet header. BPF_PROG_TEST_RUN takes one without it only with a special
 * source address; test/lab/tunnel.variants.test.ts has real tunnels.
 */
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { caseOf, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Where } from './case.ts';
import { publish } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';

const TCP = 6;
const PORT = 8080;
const NO_MAC = '00:00:00:00:00:00';
const arriving: Where = { program: 'from_tunnel', device: 'uplink' };

for (const { family, web, uplink, world } of CASTS) {
  const bare = (): Packet =>
    new Packet()
      .ethernet({ source: NO_MAC, destination: NO_MAC })
      .ip({ source: world.ip, destination: uplink.ip });
  const call = bare().tcp({ sourcePort: 5000, destinationPort: PORT });
  const reply = bare().tcp({ sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' });

  function published(rig: Rig): void {
    const frontend = { address: family === 'IPv4' ? '0.0.0.0' : '::', port: PORT, protocol: TCP };
    rig.maps.service.set(frontend, { address: web.ip, port: 80, flags: 0, id: 1, slots: 0, affinity: 0 });
  }

  runCases(
    [
      {
        name: 'packets from a tunnel reach published ports',
        where: arriving,
        given: published,
        packet: call,
        verdict: 'redirect',
        becomes: delivered(packetTo(web, world.ip).tcp({ sourcePort: 5000, destinationPort: 80 }), web),
      },
      {
        name: 'a reply from a tunnel reaches the container',
        where: arriving,
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), packetFrom(web, world.ip).tcp({ sourcePort: 5000 }));
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' }),
          web,
        ),
      },
      {
        name: 'leaves other packets from a tunnel to the host',
        where: arriving,
        packet: call,
        verdict: 'untouched',
      },
    ],
    family,
    'direct',
  );
}

/** Its first two bytes are where a test run reads the EtherType. */
const LIKE_ETHERTYPE = '8.0.0.7';
const { web, uplink } = CASTS[0];
const headless = packetTo(web, LIKE_ETHERTYPE).ip({ destination: uplink.ip }).tcp({ destinationPort: PORT });
runCases([
  caseOf(
    'a packet from a tunnel gets an Ethernet header',
    [arriving, headless.datagram()],
    delivered(packetTo(web, LIKE_ETHERTYPE).tcp(), web),
    {
      way: 'direct',
      given: (rig) => publish(rig, web),
      counted: headless.bytes().length,
      isTrimmed: true,
    },
  ),
]);
