/** Published ports: servers that send first. */
import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { only } from './connection.ts';
import { selecting } from './policy-entries.ts';
import { PORT, publicationOf, publish } from './published.ts';
import { mapping, masqueraded } from './translation.ts';

for (const cast of CASTS) {
  const { family, host, uplink, web, world } = cast;
  const { published, toUplink, call, reply } = publicationOf(cast);
  const query = toUplink(world.ip).udp({ sourcePort: 5000, destinationPort: 5353 });
  const queryInside = packetTo(web, world.ip).udp({ sourcePort: 5000, destinationPort: 53 });
  const datagramReply = packetFrom(web, world.ip).udp({ sourcePort: 53, destinationPort: 5000 });

  runCases(
    [
      {
        name: 'a datagram that the container sends first has the published port as its source',
        where: leaving(web),
        given: published(),
        packet: datagramReply,
        verdict: 'redirect',
        becomes: datagramReply.ip({ source: uplink.ip, ttl: 63 }).udp({ sourcePort: 5353 }),
        events: ['verdict egress allow rule 0 L3-Only', 'trace TO_NETWORK egress'],
        check: (rig) => {
          assert.deepEqual([...rig.maps.nat.entries()], []);
          assert.deepEqual([only(rig)[1].frontend, only(rig)[1].frontendPort], [uplink.ip, 5353]);
        },
      },
      {
        name: 'delivers the answer to a datagram that the container has sent first, whatever its policy for clients',
        where: arriving,
        given: (rig) => {
          published()(rig);
          rig.policy(selecting(web.identity, 'ingress', []));
          pass(rig, leaving(web), datagramReply);
        },
        packet: query,
        verdict: 'redirect',
        becomes: delivered(queryInside, web),
      },
      {
        name: 'further datagrams of a container that has sent first also have the published port as their source',
        where: leaving(web),
        given: published([leaving(web), datagramReply], [leaving(web), datagramReply], [arriving, query]),
        packet: datagramReply,
        verdict: 'redirect',
        becomes: datagramReply.ip({ source: uplink.ip, ttl: 63 }).udp({ sourcePort: 5353 }),
      },
      {
        name: 'a container that has sent first follows a new address of the host',
        where: leaving(web),
        given: (rig) => {
          published([leaving(web), datagramReply])(rig);
          rig.maps.ipcache.delete({ prefixLength: 128, address: uplink.ip });
          rig.maps.uplink.set(rig.ifindex('uplink'), { ip4: CASTS[0].host.ip, ip6: CASTS[1].host.ip });
        },
        packet: datagramReply,
        verdict: 'redirect',
        becomes: datagramReply.ip({ source: host.ip, ttl: 63 }).udp({ sourcePort: 5353 }),
      },
      {
        name: 'a container completes the handshake of a connection that it opens from its published port',
        where: leaving(web),
        given: published([leaving(web), reply.tcp({ flags: 'S' })], [arriving, call.tcp({ flags: 'SA' })]),
        packet: reply.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: PORT, flags: 'A' }),
      },
      {
        name: 'a connection that the container opens from its published port has that port as its source',
        where: leaving(web),
        given: published(),
        packet: reply.tcp({ flags: 'S' }),
        verdict: 'redirect',
        becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: PORT, flags: 'S' }),
      },
      {
        name: 'a port that is published on the address of the default uplink sends from that address',
        where: leaving(web),
        given: (rig) => publish(rig, web, uplink.ip),
        packet: datagramReply,
        verdict: 'redirect',
        becomes: datagramReply.ip({ source: uplink.ip, ttl: 63 }).udp({ sourcePort: 5353 }),
      },
      {
        name: 'a port that is published on another address is masqueraded, because the route may not lead there',
        where: leaving(web),
        given: (rig) => publish(rig, web, host.ip),
        packet: datagramReply,
        verdict: 'redirect',
        becomes: (rig) => masqueraded(datagramReply).udp({ sourcePort: mapping(rig)[0].localPort }),
        check: (rig) => assert.notEqual(mapping(rig)[0].localPort, 5353),
      },
    ],
    family,
    'direct',
  );
}
