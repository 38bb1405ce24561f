/** A client tries to continue a denied connection as one that its server has opened. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { packetFrom, packetTo } from './case.ts';
import { selecting } from './policy-entries.ts';
import { Rig } from './rig.ts';

const [PASSED, REDIRECTED] = [0, 7];
const PORTS = [
  [20_002, 50_051],
  [61_004, 5432],
  [20_002, 5432],
  [61_004, 50_051],
] as const;

interface End extends Role {
  port: number;
}

const rig = new Rig();
after(() => rig.close());

function send(from: End, to: End, flags: string): boolean {
  const packet = packetFrom(from, to.ip).tcp({ sourcePort: from.port, destinationPort: to.port, flags });
  return rig.send('from_container', from.name, packet.bytes()).action === REDIRECTED;
}

function connect(client: End, server: End): void {
  assert.ok(send(client, server, 'S') && send(server, client, 'SA') && send(client, server, 'A'));
}

function evict(): void {
  for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
}

const TRICKS: Record<string, (client: End, server: End) => unknown> = {
  'a forged reset': () => undefined,
  'a connection to itself with the same ports': (client, { port }) => connect({ ...client, port }, client),
  'a packet of the server that restores the entry': (client, server) =>
    send(server, client, 'A') && send(client, server, 'A'),
};

for (const { family, webBack: web, db } of CASTS)
  for (const [from, to] of PORTS) {
    const [client, server] = [
      { ...web, port: from },
      { ...db, port: to },
    ];

    for (const [name, trick] of Object.entries(TRICKS))
      test(`a connection from port ${from} to ${to} stays denied after ${name}, ${family}`, () => {
        rig.reset();
        connect(client, server);
        send(client, server, 'R');
        evict();
        trick(client, server);
        rig.policy(selecting(db.identity, 'ingress', []), 8);
        assert.deepEqual([send(server, client, 'A'), send(client, server, 'A')], [false, false]);
        evict();
        assert.deepEqual([send(server, client, 'A'), send(client, server, 'A')], [false, false]);
      });

    test(`an allowed connection from port ${from} to ${to} continues after an eviction, ${family}`, () => {
      rig.reset();
      rig.policy(selecting(web.identity, 'ingress', []), 8);
      connect(client, server);
      evict();
      assert.ok(send(server, client, 'A') && send(client, server, 'A'));
    });
  }

test('a server that connects from a low port, as for FTP, keeps its idle clients', () => {
  const { client: server, stranger: client } = CASTS[0];
  rig.reset();
  const ends = [
    { ...client, port: 42_000 },
    { ...server, port: 21 },
  ] as const;
  rig.place(client, { network: server.network, groups: [server.network] });
  connect(...ends);
  connect({ ...server, port: 20 }, { ...client, port: 45_000 });
  rig.policy(selecting(client.identity, 'ingress', []), 8);
  evict();
  assert.ok(send(...ends, 'A'));
});

for (const { family, web, host } of CASTS)
  for (const [from, to] of PORTS)
    for (const isClient of [true, false])
      test(`a connection ${isClient ? 'to' : 'from'} the host, port ${from} to ${to}, keeps its direction, ${family}`, () => {
        const [own, other] = isClient ? [from, to] : [to, from];
        const up = (flags: string): boolean => {
          const packet = packetFrom(web, host.ip).tcp({ sourcePort: own, destinationPort: other, flags });
          return rig.send('from_container', web.name, packet.bytes()).action === PASSED;
        };
        const down = (flags: string): boolean => {
          const packet = packetTo(web, host.ip).tcp({ sourcePort: other, destinationPort: own, flags });
          return rig.send('to_container', web.name, packet.bytes()).action === PASSED;
        };
        const [client, server] = isClient ? [up, down] : [down, up];
        rig.reset();
        assert.ok(client('S') && server('SA') && client('A'));
        evict();
        rig.policy(selecting(web.identity, 'egress', []), 8);
        assert.deepEqual([server('A'), client('A'), server('A')], [false, !isClient, !isClient]);
      });

test('a SYN of the server reverses a denied connection only if the client accepts it', () => {
  const [client, server] = [
    { ...CASTS[0].webBack, port: 43_000 },
    { ...CASTS[0].db, port: 4444 },
  ];
  rig.reset();
  connect(client, server);
  rig.policy(selecting(server.identity, 'ingress', []), 8);
  assert.equal(send(client, server, 'SA'), false);
  assert.ok(send(server, client, 'S'));
  assert.deepEqual([send(client, server, 'A'), send(server, client, 'A')], [false, false]);
  connect(server, client);
});

test('ordinary connections have no mark, and the marks of a client are in one part of the map', () => {
  const { webBack, db } = CASTS[0];
  const partsAfter = (serverPort: number): number => {
    const before = new Map(rig.maps.direction.entries());
    for (let port = 44_000; port < 44_100; port++) connect({ ...webBack, port }, { ...db, port: serverPort });
    const changed = [...rig.maps.direction.entries()].filter(([at, mark]) => mark !== before.get(at));
    return new Set(changed.map(([at]) => Math.floor(at / 16_384))).size;
  };
  rig.reset();
  assert.deepEqual([partsAfter(3000), partsAfter(50_051)], [0, 1]);
});
