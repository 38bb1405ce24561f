/** A client tries to continue a denied connection as one that its server has opened. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { packetFrom } from './case.ts';
import { selecting } from './policy-entries.ts';
import { Rig } from './rig.ts';

const REDIRECTED = 7;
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
