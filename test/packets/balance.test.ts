/** Services: load balancing over several backends. `web` is the client, and the backends are ports of `db`. */
import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, delivered, entering, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { alter } from './connection.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf, TCP } from './published.ts';
import { tick } from './rig.ts';
import type { Rig } from './rig.ts';
import { masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

const UDP = 17;

for (const cast of CASTS) {
  const { family, web, db, stranger, world, host, icmp } = cast;
  const address = serviceAddress(cast);
  const [first, second] = [
    { address: db.ip, port: 8080 },
    { address: db.ip, port: 8081, number: 2 },
  ];
  const syn = packetFrom(web, address).tcp({ sourcePort: 40000, destinationPort: 80 });
  const ack = syn.tcp({ flags: 'A' });
  /** The client's packet as a backend receives it. */
  const inside = (packet: Packet, port = 8080): Packet =>
    delivered(packet.ip({ destination: db.ip }).tcp({ destinationPort: port }), db);
  const reply = packetFrom(db, web.ip).tcp({ sourcePort: 8080, destinationPort: 40000, flags: 'SA' });
  /** The reply as the client receives it. */
  const outside = delivered(reply.ip({ source: address }).tcp({ sourcePort: 80 }), web);

  const tooBig = { type: family === 'IPv4' ? 3 : 2, code: family === 'IPv4' ? 4 : 0, id: 0, sequence: 1400 };

  const serving =
    (targets = [first], ...packets: [Parameters<typeof pass>[1], Packet][]) =>
    (rig: Rig): void => {
      balance(rig, cast, targets);
      for (const [where, packet] of packets) pass(rig, where, packet);
    };
  const connected = serving([first], [leaving(web), syn], [leaving(db), reply]);
  /** The first backend stopped, and another one has started. */
  const moved = (rig: Rig): void => {
    connected(rig);
    balance(rig, cast, [second], { id: 6 });
  };

  runCases(
    [
      {
        name: 'repeated last ACKs of a closed connection still go to its backend, which takes no new ones',
        where: leaving(web),
        given: (rig) => {
          connected(rig);
          pass(rig, leaving(web), ack);
          balance(rig, cast, [second], { id: 6 });
          pass(rig, leaving(web), syn.tcp({ flags: 'FA' }));
          pass(rig, leaving(db), reply.tcp({ flags: 'FA' }));
          pass(rig, leaving(web), ack);
          pass(rig, leaving(web), ack);
        },
        packet: ack,
        verdict: 'redirect',
        becomes: inside(ack),
      },
      {
        name: 'a datagram goes to another backend if its own one is paused and has been silent',
        where: leaving(web),
        given: (rig) => {
          const query = syn.udp({ sourcePort: 40000, destinationPort: 80 });
          balance(rig, cast, [first], { protocol: UDP });
          pass(rig, leaving(web), query);
          pass(rig, leaving(db), packetFrom(db, web.ip).udp({ sourcePort: 8080, destinationPort: 40000 }));
          pass(rig, leaving(web), query);
          balance(rig, cast, [second], { id: 6, protocol: UDP });
          const still = rig.send('from_container', web.name, query.bytes());
          assert.equal(still.bytes.readUInt16BE(14 + cast.headerSize + 2), 8080, 'it may still finish');
          alter(rig, { repliedAt: (tick() - 20) >>> 0 });
        },
        packet: syn.udp({ sourcePort: 40000, destinationPort: 80 }),
        verdict: 'redirect',
        becomes: delivered(
          syn.ip({ destination: db.ip }).udp({ sourcePort: 40000, destinationPort: 8081 }),
          db,
        ),
      },
      ...(['the backend', 'a router'] as const).map((who): Case => ({
        name: `${who} outside reports a packet that is too large to the client of a service`,
        way: 'direct',
        where: arriving,
        given: (rig) => {
          onePort(rig);
          balance(rig, cast, [{ address: world.ip, port: 5432 }]);
          pass(rig, leaving(web), syn);
        },
        packet: publicationOf(cast)
          .toUplink(who === 'a router' ? cast.beyond : world.ip)
          .icmp(tooBig)
          .quoting(
            masqueraded(packetFrom(web, world.ip).tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 5432 })),
          ),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, who === 'a router' ? cast.beyond : address)
            .icmp(tooBig)
            .quoting(syn.ip({ ttl: 63 })),
          web,
        ),
      })),
      {
        name: 'a client with affinity does not return to a removed backend whose number another one has',
        where: leaving(web),
        given: (rig) => {
          balance(rig, cast, [first], { affinity: 600 });
          for (const [where, packet] of [
            [leaving(web), syn],
            [leaving(db), reply],
            [leaving(web), ack],
          ] as const)
            pass(rig, where, packet);
          balance(rig, cast, [{ ...second, number: 1 }], { id: 6, affinity: 600 });
        },
        packet: syn.tcp({ sourcePort: 41000 }),
        verdict: 'redirect',
        becomes: inside(syn.tcp({ sourcePort: 41000 }), 8081),
      },
      {
        name: 'a container keeps its backend by affinity from its first packet on',
        where: leaving(web),
        given: (rig) => {
          balance(rig, cast, [first], { affinity: 600 });
          pass(rig, leaving(web), syn);
          balance(rig, cast, [second], { id: 6, affinity: 600 });
          rig.maps.backend.set({ service: 0, slot: 1 }, { ...first, number: 1 });
        },
        packet: syn.tcp({ sourcePort: 41000 }),
        verdict: 'redirect',
        becomes: inside(syn.tcp({ sourcePort: 41000 })),
      },
      {
        name: 'a client reaches a backend through the address of the service',
        where: leaving(web),
        given: serving(),
        packet: syn,
        verdict: 'redirect',
        becomes: inside(syn),
        check: (rig) => assert.equal([...rig.maps.balance.entries()].length, 0, 'nothing is stored yet'),
      },
      {
        name: 'the reply comes from the address of the service',
        where: leaving(db),
        given: serving([first], [leaving(web), syn]),
        packet: reply,
        verdict: 'redirect',
        becomes: outside,
        check: (rig) => assert.equal([...rig.maps.balance.entries()].length, 1, 'the choice is stored'),
      },
      {
        name: 'an established connection stays with its backend when others replace it',
        where: leaving(web),
        given: moved,
        packet: ack,
        verdict: 'redirect',
        becomes: inside(ack),
      },
      {
        name: 'a new connection gets a new backend, also with a source port that was used before',
        where: leaving(web),
        given: moved,
        packet: syn,
        verdict: 'redirect',
        becomes: inside(syn, 8081),
      },
      {
        name: 'a client finds its backend again if the stored choice is missing',
        where: leaving(web),
        given: (rig) => {
          connected(rig);
          for (const [key] of rig.maps.balance.entries()) rig.maps.balance.delete(key);
          balance(rig, cast, [second, { ...first, number: 1 }], { id: 6 });
        },
        packet: ack,
        verdict: 'redirect',
        becomes: inside(ack),
      },
      {
        name: 'refuses a connection if the service has no backend',
        where: leaving(web),
        given: serving([]),
        packet: syn,
        verdict: 'DROP_NO_BACKEND',
      },
      {
        name: 'refuses a connection to another port of the service, also if the host publishes that port',
        where: leaving(web),
        given: (rig) => {
          balance(rig, cast, [first]);
          publicationOf(cast).published()(rig);
        },
        packet: syn.tcp({ destinationPort: 8080 }),
        verdict: 'DROP_NO_BACKEND',
      },
      {
        name: 'a service with all ports keeps the port of the client',
        where: leaving(web),
        given: (rig) => balance(rig, cast, [{ address: db.ip, port: 0 }], { port: 0, protocol: 0 }),
        packet: syn.tcp({ destinationPort: 4000 }),
        verdict: 'redirect',
        becomes: inside(syn, 4000),
      },
      {
        name: 'a ping to the address of the service reaches a backend',
        where: leaving(web),
        given: (rig) =>
          balance(rig, cast, [{ address: db.ip, port: 0 }], { port: 0, protocol: icmp.protocol }),
        packet: packetFrom(web, address).icmp({ type: icmp.echo, code: 0, id: 7, sequence: 1 }),
        verdict: 'redirect',
        becomes: delivered(packetFrom(web, db.ip).icmp({ type: icmp.echo, code: 0, id: 7, sequence: 1 }), db),
      },
      {
        name: 'policy decides on the backend and its port',
        where: leaving(web),
        given: (rig) => {
          balance(rig, cast, [first]);
          rig.policy(selecting(db.identity, 'ingress', [{ peer: web.identity, protocol: TCP, port: 80 }]));
        },
        packet: syn,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a container on another network does not reach the service',
        where: leaving(stranger),
        given: serving(),
        packet: packetFrom(stranger, address).tcp({ destinationPort: 80 }),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'a backend that connects to its own service reaches itself',
        where: leaving(db),
        given: (rig) => {
          onePort(rig);
          balance(rig, cast, [first]);
        },
        packet: packetFrom(db, address).tcp({ sourcePort: 40000, destinationPort: 80 }),
        verdict: 'redirect',
        becomes: delivered(
          packetFrom(db, db.ip)
            .ip({ source: address })
            .tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 8080 }),
          db,
        ),
      },
      {
        name: 'a backend outside the host is masqueraded',
        way: 'direct',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          balance(rig, cast, [{ address: world.ip, port: 5432 }]);
        },
        packet: syn,
        verdict: 'redirect',
        becomes: masqueraded(
          packetFrom(web, world.ip).tcp({ sourcePort: OUTSIDE_PORT, destinationPort: 5432 }),
        ),
      },
      {
        name: 'the reply of a backend outside the host comes from the address of the service',
        way: 'direct',
        where: arriving,
        given: (rig) => {
          onePort(rig);
          balance(rig, cast, [{ address: world.ip, port: 5432 }]);
          pass(rig, leaving(web), syn);
        },
        packet: publicationOf(cast)
          .toUplink(world.ip)
          .tcp({ sourcePort: 5432, destinationPort: OUTSIDE_PORT, flags: 'SA' }),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, address).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
          web,
        ),
      },
      {
        name: 'the reply of a backend on the host comes from the address of the service',
        where: entering(web),
        given: (rig) => {
          balance(rig, cast, [{ address: host.ip, port: 5432 }]);
          pass(rig, leaving(web), syn);
        },
        packet: packetTo(web, host.ip).tcp({ sourcePort: 5432, destinationPort: 40000, flags: 'SA' }),
        verdict: 'stack',
        becomes: packetTo(web, address).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
      },
      {
        name: 'a client outside reaches a backend through a port of the host',
        way: 'direct',
        where: arriving,
        given: (rig) =>
          balance(rig, cast, [first], { address: family === 'IPv4' ? '0.0.0.0' : '::', port: 8000 }),
        packet: publicationOf(cast).toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 }),
        verdict: 'redirect',
        becomes: delivered(packetTo(db, world.ip).tcp({ sourcePort: 5000, destinationPort: 8080 }), db),
      },
      {
        name: 'leaves a packet to a port of the host without a backend to the host',
        where: arriving,
        given: (rig) => balance(rig, cast, [], { address: family === 'IPv4' ? '0.0.0.0' : '::', port: 8000 }),
        packet: publicationOf(cast).toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 }),
        verdict: 'untouched',
      },
      {
        name: 'a client outside cannot use the address of the service',
        where: arriving,
        given: serving(),
        packet: publicationOf(cast)
          .toUplink(world.ip)
          .ip({ destination: address })
          .tcp({ sourcePort: 5000, destinationPort: 80 }),
        verdict: 'untouched',
      },
      {
        name: 'connections are spread evenly over the backends',
        way: 'stack',
        where: leaving(web),
        given: serving([1, 2, 3].map((port) => ({ address: db.ip, port }))),
        packet: syn,
        verdict: 'redirect',
        becomes: (rig) => {
          const [entry] = [...rig.maps.ct.entries()];
          return inside(syn, entry?.[0].lowPort === 40000 ? entry[0].highPort : entry?.[0].lowPort);
        },
        check: (rig) => {
          const counts = new Map<number, number>();
          for (let sourcePort = 30000; sourcePort < 33000; sourcePort++) {
            const { bytes } = rig.send('from_container', web.name, syn.tcp({ sourcePort }).bytes());
            const port = bytes.readUInt16BE(14 + cast.headerSize + 2);
            counts.set(port, (counts.get(port) ?? 0) + 1);
          }
          assert.equal(counts.size, 3);
          for (const count of counts.values()) assert.ok(Math.abs(count - 1000) <= 100, `${count} of 3,000`);
        },
      },
      {
        name: 'with affinity, all connections of a client have one backend, also when others are added',
        where: leaving(web),
        given: (rig) => {
          balance(rig, cast, [first], { affinity: 600 });
          pass(rig, leaving(web), syn);
          pass(rig, leaving(db), reply);
          pass(rig, leaving(web), ack);
          const others = [1, 2, 3, 4, 5, 6].map((port) => ({ address: db.ip, port, number: port + 1 }));
          balance(rig, cast, [...others, { ...first, number: 1 }], { id: 6, affinity: 600 });
        },
        packet: syn.tcp({ sourcePort: 41000 }),
        verdict: 'redirect',
        becomes: inside(syn.tcp({ sourcePort: 41000 })),
      },
    ],
    family,
  );
}
