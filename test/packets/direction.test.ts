/** A client tries to continue a denied connection as one that its server has opened. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { leaving, packetFrom, packetTo, pass } from './case.ts';
import { selecting } from './policy-entries.ts';
import { entranceOf, publicationOf } from './published.ts';
import { sharedRig } from './rig.ts';
import { CASTS_ON_WAYS, needsOn, titleOn } from './way.ts';

const [PASSED, REDIRECTED] = [0, 7];
/** An entry is updated at least after this time. */
const STAMP_MS = 330;
const PORTS = [
  [20_002, 50_051],
  [61_004, 5432],
  [20_002, 5432],
  [61_004, 50_051],
] as const;

interface End extends Role {
  port: number;
}

const rig = sharedRig();

function send(from: End, to: End, flags: string): boolean {
  const packet = packetFrom(from, to.ip).tcp({ sourcePort: from.port, destinationPort: to.port, flags });
  return rig.send('from_container', from.name, packet.bytes()).action === REDIRECTED;
}

function connect(client: End, server: End): void {
  assert.ok(send(client, server, 'S') && send(server, client, 'SA') && send(client, server, 'A'));
}

/** Deletes all entries, as after a forged reset and many other connections. */
function loseEntries(): void {
  for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
}

/** Nothing of the client arrives, whatever the server has sent, which policy allows to connect to the client. */
function assertDenied(client: End, server: End): void {
  for (const flags of ['A', 'SA', 'PA', 'FA', 'S']) {
    send(server, client, 'A');
    assert.equal(send(client, server, flags), false, flags);
  }
}

const TRICKS: Record<string, (client: End, server: End) => unknown> = {
  'a forged reset': () => undefined,
  'a connection to itself with the same ports': (client, { port }) => connect({ ...client, port }, client),
  'a packet of the server that creates an entry': (client, server) =>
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
        loseEntries();
        trick(client, server);
        rig.policy(selecting(db.identity, 'ingress', []), 8);
        assertDenied(client, server);
        loseEntries();
        assertDenied(client, server);
      });

    test(`a connection from port ${from} to ${to} continues without its entry if both directions are allowed, ${family}`, () => {
      rig.reset();
      connect(client, server);
      loseEntries();
      assert.ok(send(server, client, 'A') && send(client, server, 'A') && send(server, client, 'A'));
    });

    test(`a server that has restarted resets a client on port ${from}, though it may not connect, ${family}`, () => {
      rig.reset();
      rig.policy(selecting(web.identity, 'ingress', []), 8);
      assert.ok(send(client, server, 'PA') && send(server, client, 'R'));
      assert.equal(send(server, client, 'PA'), false);
      connect(client, server);
    });
  }

for (const { family, web, host } of CASTS)
  test(`a denied connection to the host does not come back as one from the host, ${family}`, () => {
    const up = (flags: string): boolean =>
      rig.send('from_container', web.name, packetFrom(web, host.ip).tcp({ flags }).bytes()).action === PASSED;
    const down = (flags: string): boolean => {
      const packet = packetTo(web, host.ip).tcp({ sourcePort: 80, destinationPort: 40_000, flags });
      return rig.send('to_container', web.name, packet.bytes()).action === PASSED;
    };
    rig.reset();
    assert.ok(up('S') && down('SA') && up('A'));
    loseEntries();
    rig.policy(selecting(web.identity, 'egress', []), 8);
    down('A');
    assert.deepEqual([up('A'), down('A'), up('A')], [false, true, false]);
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

/** Makes the entry of a connection that does not exist yet, with the server as its initiator. */
async function prepare(client: End, server: End): Promise<void> {
  connect({ ...client, port: 47_000 }, client);
  send(client, server, 'A');
  await sleep(STAMP_MS);
  send(client, server, 'A');
}

/** Opens a connection with a packet between the fragments of the SYN. */
function connectInFragments(client: End, server: End): void {
  const ports = { sourcePort: client.port, destinationPort: server.port };
  const syn = packetFrom(client, server.ip).tcp(ports).ip({ id: 7 }).payload(Buffer.alloc(12));
  pass(rig, leaving(client), syn.fragment(0, 24));
  send(client, server, 'A');
  pass(rig, leaving(client), syn.fragment(24, 8));
  assert.ok(send(server, client, 'SA') && send(client, server, 'A'));
}

for (const port of [20_002, 61_004])
  test(`a client with port ${port} does not become the responder with a SYN in fragments`, async () => {
    const [client, server] = [
      { ...CASTS[0].webBack, port },
      { ...CASTS[0].db, port: 50_051 },
    ];
    rig.reset();
    await prepare(client, server);
    connectInFragments(client, server);
    rig.policy(selecting(server.identity, 'ingress', []), 8);
    assert.deepEqual([send(client, server, 'A'), send(server, client, 'A')], [false, false]);
    loseEntries();
    assertDenied(client, server);
  });

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, web } = cast;
  const { published, reply } = publicationOf(cast);
  const { outside, call, forwards } = entranceOf(cast, way);

  for (const port of [5000, 45_000]) {
    const request = (flags: string): boolean =>
      rig.send(outside.program, outside.device, call.tcp({ sourcePort: port, flags }).bytes(), outside)
        .action === forwards;
    const answer = (flags: string): boolean =>
      rig.send('from_container', web.name, reply.tcp({ destinationPort: port, flags }).bytes()).action ===
      forwards;

    for (const flags of ['SA', 'PA'])
      test(
        titleOn(
          way,
          `a published server that sends ${flags} to port ${port} without an entry is not the initiator, ${family}`,
        ),
        needsOn(way),
        () => {
          rig.reset(way);
          published()(rig);
          assert.ok(answer(flags) && request('A') && answer('PA'));
          rig.policy(selecting(web.identity, 'ingress', []), 8);
          assert.deepEqual([answer('PA'), request('PA')], [false, false]);
        },
      );
  }
}
