/** A client tries to continue a denied connection as one that its server has opened. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { arriving, leaving, packetFrom, packetTo, pass } from './case.ts';
import { readDatagram } from './datagram.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import { Rig } from './rig.ts';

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
    evict();
    assert.deepEqual([send(client, server, 'A'), send(server, client, 'A')], [false, false]);
  });

for (const [from, to] of [
  [61_004, 50_051],
  [800, 2049],
] as const) {
  const [client, server] = [
    { ...CASTS[0].webBack, port: from },
    { ...CASTS[0].db, port: to },
  ];

  test(`an allowed connection from port ${from} to ${to} continues after it has lost entry and mark`, () => {
    rig.reset();
    rig.policy(selecting(client.identity, 'ingress', []), 8);
    connect(client, server);
    rig.forgetFlows();
    assert.ok(send(server, client, 'A') && send(client, server, 'A'));
  });

  test(`a client with a server on its port ${from} stays denied after it has lost entry and mark`, () => {
    rig.reset();
    connect({ ...client, port: from + 1 }, client);
    connect(client, server);
    rig.forgetFlows();
    rig.policy(selecting(server.identity, 'ingress', []), 8);
    assert.deepEqual([send(server, client, 'A'), send(client, server, 'A')], [false, false]);
  });
}

for (const cast of CASTS) {
  const { family, web, client, uplink } = cast;
  const { published, call, reply, hairpin } = publicationOf(cast);

  for (const port of [5000, 45_000]) {
    const request = (flags: string): boolean =>
      rig.send('from_uplink', 'uplink', call.tcp({ sourcePort: port, flags }).bytes()).action === REDIRECTED;
    const answer = (flags: string): boolean =>
      rig.send('from_container', web.name, reply.tcp({ destinationPort: port, flags }).bytes()).action ===
      REDIRECTED;

    for (const flags of ['SA', 'PA'])
      test(`a published server that sends ${flags} to port ${port} without entry and mark is not the initiator, ${family}`, () => {
        rig.reset();
        published()(rig);
        assert.ok(answer(flags) && request('A') && answer('PA'));
        rig.policy(selecting(web.identity, 'ingress', []), 8);
        assert.deepEqual([answer('PA'), request('PA')], [false, false]);
      });

    test(`a published server that may not connect to the world continues with port ${port} after an eviction, ${family}`, () => {
      rig.reset();
      published()(rig);
      rig.policy(selecting(web.identity, 'egress', []), 8);
      assert.ok(request('S') && answer('SA') && request('A'));
      evict();
      assert.ok(answer('PA') && request('A'));
    });
  }

  test(`a server keeps its published port towards another container after an eviction, ${family}`, () => {
    const answer = packetFrom(web, client.ip).tcp({ sourcePort: 80, destinationPort: 5000, flags: 'SA' });
    const ack = hairpin(client).tcp({ flags: 'A' });
    rig.reset();
    published([leaving(client), hairpin(client)], [leaving(web), answer], [leaving(client), ack])(rig);
    evict();
    const { bytes } = rig.send('from_container', web.name, answer.tcp({ flags: 'PA' }).bytes());
    assert.deepEqual(readDatagram(bytes)?.from, { ip: uplink.ip, port: 8080 });
    pass(rig, leaving(client), ack);
  });
}

test('an idle client continues after its server has connected from its listening port', () => {
  const { webBack, db } = CASTS[0];
  const [client, server] = [
    { ...webBack, port: 42_000 },
    { ...db, port: 4001 },
  ];
  rig.reset();
  connect(client, server);
  connect(server, { ...client, port: 45_000 });
  rig.policy(selecting(client.identity, 'ingress', []), 8);
  evict();
  assert.ok(send(client, server, 'A'));
});

for (const isRouted of [false, true])
  test(`a connection that a container opens from ${isRouted ? 'a low port without masquerading' : 'its published port'} continues after an eviction`, () => {
    const { web } = CASTS[0];
    const { published, call, reply: own } = publicationOf(CASTS[0]);
    const peer = isRouted ? call.ip({ destination: web.ip }).tcp({ destinationPort: 80 }) : call;
    const packets = [
      [leaving(web), own.tcp({ flags: 'A' })],
      [arriving, peer.tcp({ flags: 'A' })],
    ] as const;
    rig.reset();
    if (isRouted) rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED });
    else published()(rig);
    rig.policy(selecting(web.identity, 'ingress', []), 8);
    pass(rig, leaving(web), own.tcp({ flags: 'S' }));
    pass(rig, arriving, peer.tcp({ flags: 'SA' }));
    pass(rig, ...packets[0]);
    for (const [{ program, device }, packet] of packets) {
      evict();
      assert.equal(rig.send(program, device, packet.bytes()).action, REDIRECTED, program);
    }
  });
