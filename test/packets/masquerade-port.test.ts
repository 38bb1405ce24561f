/** The choice of masquerade ports, and how long connections keep them. */
import assert from 'node:assert/strict';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { publicationOf } from './published.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';
import { mapping, masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

for (const cast of CASTS) {
  const { bridge, client, db, family, partner, web, world } = cast;
  const { toUplink } = publicationOf(cast);
  const udp = packetFrom(web, world.ip).udp();
  const tcp = packetFrom(web, world.ip).tcp();

  /** web has an established connection to the world, and has acknowledged everything up to number 5000. */
  const established = (rig: Rig): void => {
    onePort(rig);
    pass(rig, leaving(web), tcp);
    const reply = toUplink(world.ip).tcp({ sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'SA' });
    pass(rig, arriving, reply);
    pass(rig, leaving(web), tcp.tcp({ flags: 'A', acknowledgement: 5000 }));
  };
  const reset = (sequence: number): Packet =>
    toUplink(world.ip).tcp({ sourcePort: 80, destinationPort: OUTSIDE_PORT, flags: 'R', sequence });
  const resetInside = (sequence: number): Packet =>
    delivered(
      packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'R', sequence }),
      web,
    );
  const expiresIn = (rig: Rig): number => mapping(rig)[1].expires - tick();

  runCases(
    [
      {
        name: 'a container’s port has the same masquerade port towards all destinations',
        where: leaving(web),
        packet: udp,
        verdict: 'redirect',
        becomes: (rig) => masqueraded(udp).udp({ sourcePort: mapping(rig)[0].localPort }),
        check: (rig) => {
          const { localPort } = mapping(rig)[0];
          pass(rig, leaving(web), packetFrom(web, partner.ip).udp({ destinationPort: 999 }));
          const ports = [...rig.maps.nat.entries()].map(([key]) => key.localPort);
          assert.deepEqual(ports, [localPort, localPort]);
        },
      },
      {
        name: 'a source port in the masquerade range is kept',
        where: leaving(web),
        packet: udp.udp({ sourcePort: NAT.high - 1 }),
        verdict: 'redirect',
        becomes: masqueraded(udp).udp({ sourcePort: NAT.high - 1 }),
      },
      {
        name: 'a client with a reserved port gets one, because NFS servers refuse others',
        where: leaving(web),
        packet: tcp.tcp({ sourcePort: 1000 }),
        verdict: 'redirect',
        becomes: (rig) => masqueraded(tcp).tcp({ sourcePort: mapping(rig)[0].localPort }),
        check: (rig) => {
          const { localPort } = mapping(rig)[0];
          assert.ok(localPort >= 512 && localPort < 600, `port ${localPort}`);
        },
      },
      {
        name: 'a datagram does not take over the port of another container that waits for its reply',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), udp);
        },
        packet: packetFrom(client, world.ip).udp(),
        verdict: 'DROP_NO_MASQUERADE_PORT',
        becomes: packetFrom(client, world.ip).ip({ ttl: 63 }).udp(),
      },
      {
        name: 'a TCP connection takes over the port of an incomplete handshake if no other is free',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
        },
        packet: packetFrom(client, world.ip).tcp(),
        verdict: 'redirect',
        becomes: masqueraded(packetFrom(client, world.ip)).tcp({ sourcePort: OUTSIDE_PORT }),
      },
      {
        name: 'a connection keeps its source address when the route prefers another one',
        where: leaving(web),
        given: (rig) => {
          established(rig);
          const key = { prefixLength: 160, ifindex: rig.ifindex('uplink'), destination: world.ip };
          rig.maps.source.set(key, bridge.ip);
        },
        packet: tcp.tcp({ flags: 'PA' }),
        verdict: 'redirect',
        becomes: masqueraded(tcp).tcp({ sourcePort: OUTSIDE_PORT, flags: 'PA' }),
      },
      {
        name: 'a reset from outside with an unexpected sequence number does not shorten the timeout',
        where: arriving,
        given: established,
        packet: reset(0x8000_0000),
        verdict: 'redirect',
        becomes: resetInside(0x8000_0000),
        check: (rig) => assert.ok(expiresIn(rig) > 20_000, `expires in ${expiresIn(rig)} ticks`),
      },
      {
        name: 'a reset from outside with the expected sequence number closes the connection',
        where: arriving,
        given: established,
        packet: reset(5000),
        verdict: 'redirect',
        becomes: resetInside(5000),
        check: (rig) => assert.ok(expiresIn(rig) <= 10, `expires in ${expiresIn(rig)} ticks`),
      },
      {
        name: 'a request and its reply keep the port for 30 s',
        where: arriving,
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), udp);
        },
        packet: toUplink(world.ip).udp({ sourcePort: 53, destinationPort: OUTSIDE_PORT }),
        verdict: 'redirect',
        becomes: delivered(packetTo(web, world.ip).udp({ sourcePort: 53, destinationPort: 40000 }), web),
        check: (rig) => assert.ok(expiresIn(rig) <= 30, `expires in ${expiresIn(rig)} ticks`),
      },
      {
        name: 'delivers GRE between containers',
        where: leaving(web),
        packet: packetFrom(web, db.ip).ip({ protocol: 47 }).payload('01234567'),
        verdict: 'redirect',
        becomes: delivered(packetFrom(web, db.ip).ip({ protocol: 47 }).payload('01234567'), db),
      },
    ],
    family,
    'direct',
  );
}
