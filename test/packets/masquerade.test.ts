import assert from 'node:assert/strict';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, entering, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { PEER_WORLD, selecting } from './policy-entries.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';
import { mapping, masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

for (const {
  family,
  client,
  native,
  partner,
  uplink,
  web,
  world,
  icmp,
  bridge,
  blackhole,
  headerSize,
} of CASTS) {
  const TCP = 6;
  const tcp = packetFrom(web, world.ip).tcp();
  const udp = packetFrom(web, world.ip).udp().payload('question');
  const ping = packetFrom(web, world.ip).icmp({ id: 7 });
  const other = packetFrom(client, world.ip).tcp();
  const UNREACHABLE = { type: icmp.unreachable, code: 3, id: 0, sequence: 0 } as const;
  const uplinkOfTheOther =
    family === 'IPv4' ? { ip4: '0.0.0.0', ip6: '2001:db8::10' } : { ip4: '192.0.2.10', ip6: '::' };

  /** A datagram whose checksum is zero after masquerading, which must be sent as 0xffff (RFC 768). */
  function zeroSum(): Packet {
    const bare = masqueraded(udp).udp({ sourcePort: OUTSIDE_PORT }).payload(Buffer.alloc(2));
    const sum = bare.bytes().readUInt16BE(20 + headerSize);
    const payload = Buffer.alloc(2);
    payload.writeUInt16BE(sum);
    assert.equal(
      bare
        .payload(payload)
        .bytes()
        .readUInt16BE(20 + headerSize),
      0xffff,
    );
    return udp.payload(payload);
  }

  /** A reply of web to a connection from the world. */
  const reply = packetFrom(web, world.ip).tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' });
  const askedByWorld = (rig: Rig): void => {
    rig.policy(selecting(web.identity, 'ingress', [{ peer: PEER_WORLD }]));
    pass(rig, entering(web), packetTo(web, world.ip).tcp({ sourcePort: 5000, destinationPort: 80 }));
  };

  runCases(
    [
      {
        name: 'TCP gets the uplink’s address and a masquerade port',
        where: leaving(web),
        given: onePort,
        packet: tcp,
        verdict: 'redirect',
        becomes: masqueraded(tcp).tcp({ sourcePort: OUTSIDE_PORT }),
        events: ['verdict egress allow rule 0 L3-Only', 'trace TO_NETWORK egress'],
        check: (rig) => {
          const [key, { expires, ...entry }] = mapping(rig);
          assert.deepEqual(key, {
            ...{ remote: world.ip, local: uplink.ip, remotePort: 80, localPort: OUTSIDE_PORT, protocol: TCP },
          });
          assert.deepEqual(entry, { address: web.ip, port: 40000, backend: 0 });
          const [connection] = [...rig.maps.ct.entries()].map(([, value]) => value);
          assert.deepEqual([connection?.natPort, connection?.expires], [OUTSIDE_PORT, expires]);
        },
      },
      {
        name: 'a connection gets the address that the route to its destination prefers',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          const key = { prefixLength: 160, ifindex: rig.ifindex(uplink.name), destination: world.ip };
          rig.maps.source.set(key, bridge.ip);
          rig.maps.source.set({ ...key, ifindex: rig.ifindex('bridge') }, native.ip);
        },
        packet: tcp,
        verdict: 'redirect',
        becomes: masqueraded(tcp).ip({ source: bridge.ip }).tcp({ sourcePort: OUTSIDE_PORT }),
      },
      {
        name: 'UDP gets the uplink’s address and a masquerade port',
        where: leaving(web),
        given: onePort,
        packet: udp,
        verdict: 'redirect',
        becomes: masqueraded(udp).udp({ sourcePort: OUTSIDE_PORT }),
      },
      {
        name: 'keeps a UDP checksum of zero',
        where: leaving(web),
        given: onePort,
        packet: udp.udp({ checksum: 0 }),
        verdict: 'redirect',
        becomes: masqueraded(udp).udp({ sourcePort: OUTSIDE_PORT, checksum: 0 }),
      },
      {
        name: 'sends a calculated UDP checksum of zero as 0xffff',
        where: leaving(web),
        given: onePort,
        packet: zeroSum(),
        verdict: 'redirect',
        becomes: masqueraded(zeroSum()).udp({ sourcePort: OUTSIDE_PORT, checksum: 0xffff }),
      },
      {
        name: 'an echo request gets a masquerade id',
        where: leaving(web),
        given: onePort,
        packet: ping,
        verdict: 'redirect',
        becomes: masqueraded(ping).icmp({ id: OUTSIDE_PORT }),
        check: (rig) => assert.deepEqual([mapping(rig)[0].remotePort, mapping(rig)[1].port], [0, 7]),
      },
      {
        name: 'masquerades connections to CIDRs of the policy',
        where: leaving(web),
        given: onePort,
        packet: tcp.ip({ destination: partner.ip }),
        verdict: 'redirect',
        becomes: masqueraded(tcp.ip({ destination: partner.ip })).tcp({ sourcePort: OUTSIDE_PORT }),
      },
      {
        name: 'a connection keeps its masquerade port',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          rig.configure({ natHigh: OUTSIDE_PORT + 99 });
        },
        packet: tcp.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: masqueraded(tcp).tcp({ sourcePort: OUTSIDE_PORT, flags: 'A' }),
        events: [],
      },
      {
        name: 'a connection whose mapping was deleted gets the same port again',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          rig.maps.nat.delete(mapping(rig)[0]);
          rig.configure({ natHigh: OUTSIDE_PORT + 99 });
        },
        packet: tcp.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: masqueraded(tcp).tcp({ sourcePort: OUTSIDE_PORT, flags: 'A' }),
        check: (rig) => assert.equal(mapping(rig)[1].address, web.ip),
      },
      {
        name: 'a connection whose entry is gone finds its port by hash',
        where: leaving(web),
        given: (rig) => {
          pass(rig, leaving(web), tcp);
          for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
        },
        packet: tcp.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: (rig) => masqueraded(tcp).tcp({ flags: 'A', sourcePort: mapping(rig)[0].localPort }),
      },
      {
        name: 'two connections to one destination get different ports',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          rig.configure({ natHigh: OUTSIDE_PORT + 1 });
        },
        packet: other,
        verdict: 'redirect',
        becomes: masqueraded(other).tcp({ sourcePort: OUTSIDE_PORT + 1 }),
      },
      {
        name: 'connections to different destinations can share a port',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
        },
        packet: other.tcp({ destinationPort: 81 }),
        verdict: 'redirect',
        becomes: masqueraded(other).tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 81 }),
      },
      {
        name: 'drops a packet if all ports belong to established connections',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          const [key, entry] = mapping(rig);
          rig.maps.nat.set(key, { ...entry, expires: tick() + 20_000 });
        },
        packet: other,
        verdict: 'DROP_NO_MASQUERADE_PORT',
        becomes: other.ip({ ttl: 63 }),
        check: (rig) => assert.equal(mapping(rig)[1].address, web.ip, 'the mapping is unchanged'),
      },
      {
        name: 'uses the port of an incomplete connection if no port is free',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
        },
        packet: other,
        verdict: 'redirect',
        becomes: masqueraded(other).tcp({ sourcePort: OUTSIDE_PORT }),
        check: (rig) => assert.equal(mapping(rig)[1].address, client.ip),
      },
      {
        name: 'finds the last free port of the range',
        where: leaving(client),
        given: (rig) => {
          pass(rig, leaving(client), other);
          const [key, entry] = mapping(rig);
          const last = key.localPort === NAT.low ? NAT.high : key.localPort - 1;
          for (let localPort: number = NAT.low; localPort <= NAT.high; localPort++)
            if (localPort !== last)
              rig.maps.nat.set(
                { ...key, localPort },
                { ...entry, address: web.ip, expires: tick() + 20_000 },
              );
          for (const [flow] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(flow);
        },
        packet: other,
        verdict: 'redirect',
        becomes: (rig) => {
          const [free] = [...rig.maps.nat.entries()].filter(([, { address }]) => address === client.ip);
          return masqueraded(other).tcp({ sourcePort: free?.[0].localPort ?? 0 });
        },
      },
      {
        name: 'uses the port of an expired mapping',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          const [key, entry] = mapping(rig);
          rig.maps.nat.set(key, { ...entry, expires: tick() - 1 });
        },
        packet: other,
        verdict: 'redirect',
        becomes: masqueraded(other).tcp({ sourcePort: OUTSIDE_PORT }),
        check: (rig) => assert.equal(mapping(rig)[1].address, client.ip),
      },
      {
        name: 'uses the port of a reset connection if no port is free',
        where: leaving(client),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          pass(rig, leaving(web), tcp.tcp({ flags: 'R' }));
        },
        packet: other,
        verdict: 'redirect',
        becomes: masqueraded(other).tcp({ sourcePort: OUTSIDE_PORT }),
        check: (rig) => assert.equal(mapping(rig)[1].address, client.ip),
      },
      {
        name: 'drops SCTP that would need masquerading',
        where: leaving(web),
        packet: packetFrom(web, world.ip).sctp(),
        verdict: 'DROP_NAT_UNSUPPORTED',
        becomes: packetFrom(web, world.ip).sctp().ip({ ttl: 63 }),
      },
      {
        name: 'drops a packet if the uplink has no address of the family',
        where: leaving(web),
        given: (rig) => rig.maps.uplink.set(rig.ifindex(uplink.name), uplinkOfTheOther),
        packet: tcp,
        verdict: 'DROP_NAT_NO_MAPPING',
        becomes: tcp.ip({ ttl: 63 }),
      },
      {
        name: 'does not masquerade connections to native CIDRs',
        where: leaving(web),
        packet: tcp.ip({ destination: native.ip }),
        verdict: 'redirect',
        becomes: tcp.ip({ destination: native.ip, ttl: 63 }),
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      {
        name: 'forwards SCTP to native CIDRs',
        where: leaving(web),
        packet: packetFrom(web, native.ip).sctp(),
        verdict: 'redirect',
        becomes: packetFrom(web, native.ip).sctp().ip({ ttl: 63 }),
      },
      {
        name: 'does not masquerade a reply to a connection from the world',
        where: leaving(web),
        given: askedByWorld,
        packet: reply,
        verdict: 'redirect',
        becomes: reply.ip({ ttl: 63 }),
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      {
        name: 'masquerades an ICMP error for a reply, also in the quoted packet',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), udp);
        },
        packet: packetFrom(web, world.ip)
          .icmp(UNREACHABLE)
          .quoting(packetTo(web, world.ip).udp({ sourcePort: 53, destinationPort: 40000 })),
        verdict: 'redirect',
        becomes: masqueraded(packetFrom(web, world.ip))
          .icmp(UNREACHABLE)
          .quoting(quotedAs(packetTo(web, world.ip).udp({ sourcePort: 53, destinationPort: 40000 }))),
      },
      {
        name: 'drops a packet to a network behind another bridge of the host',
        where: leaving(web),
        packet: tcp.ip({ destination: bridge.neighbour }),
        verdict: 'DROP_NO_UPLINK',
        events: ['verdict egress allow rule 0 L3-Only', 'drop 210 egress'],
      },
      {
        name: 'drops a packet to an address of the host that is not in the ipcache',
        where: leaving(web),
        packet: tcp.ip({ destination: bridge.ip }),
        verdict: 'DROP_NO_UPLINK',
      },
      {
        name: 'drops packets to the world if there is no uplink',
        where: leaving(web),
        given: (rig) => rig.maps.uplink.delete(rig.ifindex(uplink.name)),
        packet: tcp,
        verdict: 'DROP_NO_UPLINK',
      },
      {
        name: 'drops a packet to a destination with a blackhole route',
        where: leaving(web),
        packet: tcp.ip({ destination: blackhole.ip }),
        verdict: 'DROP_FIB_FAILED',
      },
      {
        name: 'a packet whose TTL expires allocates no port',
        where: leaving(web),
        packet: tcp.ip({ ttl: 1 }),
        verdict: 'DROP_TTL_EXCEEDED',
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      {
        name: 'a packet that policy denies allocates no port',
        where: leaving(web),
        given: (rig) => rig.policy(selecting(web.identity, 'egress', [])),
        packet: tcp,
        verdict: 'DROP_POLICY',
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      {
        name: 'a mapping expires with its connection',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          pass(rig, leaving(web), tcp);
          const back = packetTo(web, world.ip).ip({ destination: uplink.ip });
          const ports = { sourcePort: 80, destinationPort: OUTSIDE_PORT };
          pass(rig, arriving, back.tcp({ ...ports, flags: 'SA' }));
          pass(rig, arriving, back.tcp({ ...ports, flags: 'FA' }));
        },
        packet: tcp.tcp({ flags: 'FA' }),
        verdict: 'redirect',
        becomes: masqueraded(tcp).tcp({ sourcePort: OUTSIDE_PORT, flags: 'FA' }),
        check: (rig) => assert.ok(mapping(rig)[1].expires - tick() <= 10),
      },
    ],
    family,
    'direct',
  );

  /**
   * The quoted packet as the world sent it to the uplink. Its UDP checksum is the one that the container received;
   * receivers ignore it, because only eight bytes of the datagram are quoted.
   */
  function quotedAs(packet: Packet): Packet {
    const checksum = packet.bytes().readUInt16BE(20 + headerSize);
    return packet.ip({ destination: uplink.ip }).udp({ destinationPort: OUTSIDE_PORT, checksum });
  }
}
