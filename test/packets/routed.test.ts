/** Containers on a network without masquerading: connections to the world keep their addresses. */
import assert from 'node:assert/strict';
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { is6 } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Rig } from './rig.ts';

for (const cast of CASTS) {
  const { family, web, db, world, uplink, bridge } = cast;
  const tcp = packetFrom(web, world.ip).tcp();
  const inside = packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const reply = inside.ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac });
  const routed = (rig: Rig): void => rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED });

  runCases(
    [
      {
        name: 'the reply of a service’s backend outside comes from the address of the service',
        where: arriving,
        given: (rig) => {
          routed(rig);
          balance(rig, cast, [{ address: world.ip, port: 80 }]);
          const request = packetFrom(web, serviceAddress(cast)).tcp({ destinationPort: 80 });
          pass(rig, leaving(web), request);
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(inside.ip({ source: serviceAddress(cast) }), web),
      },
      {
        name: 'a connection to the world keeps the container’s address and port',
        where: leaving(web),
        given: routed,
        packet: tcp,
        verdict: 'redirect',
        becomes: tcp.ip({ ttl: 63 }),
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      {
        name: 'delivers the reply from the uplink to the container',
        where: arriving,
        given: (rig) => {
          routed(rig);
          pass(rig, leaving(web), tcp);
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(inside, web),
      },
      {
        name: 'delivers the reply although the host publishes the same port for another container',
        where: arriving,
        given: (rig) => {
          routed(rig);
          const address = is6(db.ip) ? '::' : '0.0.0.0';
          rig.maps.service.set(
            { address, port: 40000, protocol: 6 },
            { address: db.ip, port: 80, flags: 0, id: 1, slots: 0, affinity: 0 },
          );
          pass(rig, leaving(web), tcp);
        },
        packet: reply,
        verdict: 'redirect',
        becomes: delivered(inside, web),
      },
      {
        name: 'denies a connection from the world by default',
        where: arriving,
        given: routed,
        packet: reply.tcp({ sourcePort: 5000, destinationPort: 80, flags: 'S' }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'drops a packet to a network behind another bridge of the host',
        where: leaving(web),
        given: routed,
        packet: tcp.ip({ destination: bridge.neighbour }),
        verdict: 'DROP_NO_UPLINK',
      },
    ],
    family,
    'direct',
  );
}
