/** Services with backends on other hosts: which clients get them, and how clients with affinity are spread. */
import assert from 'node:assert/strict';
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import { publicationOf } from './published.ts';

for (const cast of CASTS) {
  const { family, web, db, world, host } = cast;
  const address = serviceAddress(cast);
  const first = { address: db.ip, port: 8080 };
  const second = { address: db.ip, port: 8081, number: 2 };
  /** Stands for a backend on another host, which must not be selected. */
  const remote = { address: web.ip, port: 9000 };
  const syn = packetFrom(web, address).tcp({ sourcePort: 40000, destinationPort: 80 });
  const inside = (packet: Packet, port = 8080): Packet =>
    delivered(packet.ip({ destination: db.ip }).tcp({ destinationPort: port }), db);

  runCases(
    [
      ...[5000, 5001, 5002, 5003].map((sourcePort): Case => ({
        name: `a client outside only gets a backend of this host, from port ${sourcePort}`,
        way: 'direct',
        where: arriving,
        given: (rig) => {
          const place = { address: family === 'IPv4' ? '0.0.0.0' : '::', port: 8000 };
          balance(rig, cast, [first, remote], { ...place, far: 1 });
        },
        packet: publicationOf(cast).toUplink(world.ip).tcp({ sourcePort, destinationPort: 8000 }),
        verdict: 'redirect',
        becomes: delivered(packetTo(db, world.ip).tcp({ sourcePort, destinationPort: 8080 }), db),
      })),
      ...[40000, 40001, 40002, 40003].flatMap((sourcePort): Case[] => [
        {
          name: `a container that other hosts do not know only gets a backend of this host, from port ${sourcePort}`,
          where: leaving(web),
          given: (rig) => balance(rig, cast, [first, remote], { far: 1 }),
          packet: syn.tcp({ sourcePort }),
          verdict: 'redirect',
          becomes: inside(syn.tcp({ sourcePort })),
        },
        {
          name: `a container only gets a backend of this host through a port of the host, from port ${sourcePort}`,
          where: leaving(web),
          given: (rig) => {
            rig.place(web, { flags: EndpointFlag.ENDPOINT_SPANNED });
            const place = { address: family === 'IPv4' ? '0.0.0.0' : '::', port: 8000 };
            balance(rig, cast, [first, remote], { ...place, far: 1 });
          },
          packet: packetFrom(web, host.ip).tcp({ sourcePort, destinationPort: 8000 }),
          verdict: 'redirect',
          becomes: delivered(packetFrom(web, db.ip).tcp({ sourcePort, destinationPort: 8080 }), db),
        },
      ]),
      {
        name: 'a container that other hosts know also gets their backends',
        where: leaving(web),
        given: (rig) => {
          rig.place(web, { flags: EndpointFlag.ENDPOINT_SPANNED });
          balance(rig, cast, [second], { far: 1 });
        },
        packet: syn,
        verdict: 'redirect',
        becomes: inside(syn, 8081),
      },
      {
        name: 'with affinity, clients with neighbouring addresses are spread over the backends',
        way: 'direct',
        where: arriving,
        given: (rig) => {
          const place = { address: family === 'IPv4' ? '0.0.0.0' : '::', port: 8000 };
          balance(rig, cast, [first, { ...first, port: 8081 }], { ...place, affinity: 600 });
        },
        packet: publicationOf(cast).toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 }),
        verdict: 'redirect',
        becomes: (rig) => {
          const [entry] = [...rig.maps.ct.entries()];
          const port = entry?.[0].lowPort === 5000 ? entry[0].highPort : entry?.[0].lowPort;
          return delivered(packetTo(db, world.ip).tcp({ sourcePort: 5000, destinationPort: port ?? 0 }), db);
        },
        check: (rig) => {
          const ports = new Set<number>();
          for (let client = 1; client <= 15; client++) {
            const source = family === 'IPv4' ? `172.16.5.${client}` : `2001:db8:5::${client}`;
            const packet = publicationOf(cast)
              .toUplink(source)
              .tcp({ sourcePort: 5000, destinationPort: 8000 });
            const { bytes } = rig.send('from_uplink', 'uplink', packet.bytes());
            ports.add(bytes.readUInt16BE(14 + cast.headerSize + 2));
          }
          assert.equal(ports.size, 2);
        },
      },
    ],
    family,
  );
}
