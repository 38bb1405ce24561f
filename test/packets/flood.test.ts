/** A container that opens connections as fast as it can, and the effect on other connections in the shared table. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { DropReason, TraceLevel } from '../../bpf/index.ts';
import { CASTS, client, db, partner, uplink, web, world } from '../support/cast.ts';
import { variants } from '../support/long.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, leaving, packetFrom, packetTo, pass, runOn, unwanted } from './case.ts';
import { flood, OPENED, SHORT } from './flood.ts';
import { isolation, selecting } from './policy-entries.ts';
import { entranceOf, publicationOf } from './published.ts';
import { Rig, tableOf } from './rig.ts';
import { mapping } from './translation.ts';
import { needsOn, titleOn, type Way, WAYS } from './way.ts';

const SIZE = 2048;
const CONNECTIONS = 100;
const SHOT = 2;
const GRE = 47;

const rig = new Rig(tableOf(SIZE));
after(() => rig.close());

/** Defines a test on each of the ways. */
function on(ways: readonly Way[], title: string, run: () => void, options = (_: Way) => ({})): void {
  for (const way of ways)
    test(titleOn(way, title), options(way), () => {
      rig.reset(way);
      rig.configure({ traceLevel: TraceLevel.TRACE_NONE, natLow: 1024, natHigh: 32_767 });
      run();
    });
}

const packet = (at: number, flags: string): Packet =>
  packetFrom(web, db.ip).tcp({ sourcePort: 40_000 + at, destinationPort: 80, flags });
const reply = (at: number, flags: string): Packet =>
  packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40_000 + at, flags });
const size = (map: 'ct' | 'nat' | 'balance'): number => [...rig.maps[map].map.keys()].length;
const datagrams = (count: number): number =>
  flood(rig, [[client, packetFrom(client, partner.ip).udp()]], count);

/** web opens connections to db. */
function connect(first = 0): void {
  for (let at = first; at < first + CONNECTIONS; at++) {
    pass(rig, leaving(web), packet(at, 'S'));
    pass(rig, leaving(db), reply(at, 'SA'));
    pass(rig, leaving(web), packet(at, 'A'));
  }
}

/** Returns the drop reason of a new connection of the flooding container. */
function refusal(): number | undefined {
  const syn = packetFrom(client, web.ip).tcp({ sourcePort: 65_000 });
  return rig.send('from_container', client.name, syn.bytes()).events.at(-1)?.reason;
}

function expireAll(): void {
  for (const [key, entry] of [...rig.maps.ct.entries()])
    rig.maps.ct.set(key, { ...entry, expires: 1, stamp: 0 });
}

on(
  variants(WAYS),
  'idle connections stay in the table during floods of open, short and unanswered ones',
  () => {
    rig.policy(selecting(db.identity, 'egress', []));
    connect();
    assert.equal(flood(rig, SHORT, 2 * SIZE), 2 * SIZE);
    assert.equal(datagrams(2 * SIZE), 2 * SIZE);
    flood(rig, OPENED, 2 * SIZE);
    for (let at = 0; at < CONNECTIONS; at++) pass(rig, leaving(db), reply(at, 'PA'));
  },
);

on(
  ['stack'],
  'a container that has filled its share is refused, keeps its connections, and leaves room to others',
  () => {
    const opened = flood(rig, OPENED, SIZE);
    assert.ok(opened >= 0.6 * SIZE && opened < 0.7 * SIZE, `${opened} connections`);
    assert.equal(refusal(), DropReason.DROP_SHARE_FULL);
    connect();
    connect(CONNECTIONS);
    assert.equal(size('ct'), opened + 2 * CONNECTIONS);
  },
);

on(
  ['stack'],
  'clients from outside fill a quota of their own, and their server still opens connections',
  () => {
    const { published, reply: synAck } = publicationOf(CASTS[0]);
    const { outside, call } = entranceOf(CASTS[0], 'stack');
    published()(rig);
    const opens = (port: number): boolean =>
      (
        [
          [outside, call.tcp({ sourcePort: port })],
          [leaving(web), synAck.tcp({ destinationPort: port, sequence: 1 })],
          [outside, call.tcp({ sourcePort: port, flags: 'A', acknowledgement: 2 })],
        ] as const
      ).every(([where, frame]) => runOn(rig, where, frame.bytes()).retval !== SHOT);
    let opened = 0;
    while (opened < SIZE && opens(1024 + opened)) opened++;
    assert.equal(rig.events().at(-1)?.reason, DropReason.DROP_SHARE_FULL);
    assert.ok(opened > SIZE / 2 && opened < SIZE - 2 * CONNECTIONS, `${opened} connections`);
    connect();
    pass(rig, leaving(web), synAck.tcp({ destinationPort: 1024, flags: 'PA' }));
  },
  needsOn,
);

on(['stack'], 'expired connections make room without the agent', () => {
  const opened = flood(rig, OPENED, SIZE);
  expireAll();
  assert.ok(flood(rig, OPENED, SIZE, SIZE) >= opened - SIZE / 16);
});

on(['stack'], 'connections that the agent has deleted no longer count', () => {
  flood(rig, OPENED, SIZE);
  for (const key of [...rig.maps.ct.map.keys()]) rig.maps.ct.map.delete(key);
  rig.reclaim();
  for (const index of [0, 2 * client.id]) assert.deepEqual(rig.maps.share.get(index), { open: 0, brief: 0 });
});

on(WAYS, 'copied connections can fill the table, and are reclaimed after their next packet', () => {
  connect();
  const copies = [...rig.maps.ct.entries()].map(
    ([key, entry]) => [key, { ...entry, serial: 0, stamp: 0 }] as const,
  );
  for (const copy of copies) rig.maps.ct.set(...copy);
  const [key, entry] = copies[0]!;
  for (let port = 1; port <= SIZE - CONNECTIONS; port++) rig.maps.ct.set({ ...key, lowPort: port }, entry);
  assert.equal(refusal(), DropReason.DROP_CT_INSERT_FAILED);
  for (let at = 0; at < CONNECTIONS; at++) pass(rig, leaving(web), packet(at, 'A'));
  for (let port = 1; port <= SIZE - CONNECTIONS; port++) rig.maps.ct.delete({ ...key, lowPort: port });
  expireAll();
  datagrams(SIZE / 8);
  assert.deepEqual(
    copies.filter(([copied]) => rig.maps.ct.get(copied) !== undefined),
    [],
  );
});

on(['direct'], 'translations are deleted with their connections', () => {
  datagrams(2 * SIZE);
  assert.ok(size('ct') < SIZE / 4);
  assert.equal(size('nat'), size('ct'));
  rig.reset('direct');
  balance(rig, CASTS[0], [{ address: db.ip, port: 8080 }]);
  const syn = packetFrom(web, serviceAddress(CASTS[0])).tcp();
  const synAck = packetFrom(db, web.ip).tcp({ sourcePort: 8080, flags: 'SA' });
  flood(
    rig,
    [
      [web, syn],
      [db, synAck],
    ],
    SIZE,
  );
  assert.ok(size('ct') < SIZE / 4);
  assert.equal(size('balance'), size('ct'));
});

on(['direct'], 'the mapping of a tunnel without ports is deleted with its connection', () => {
  pass(rig, leaving(web), packetFrom(web, world.ip).ip({ protocol: GRE }).payload(Buffer.alloc(8)));
  assert.equal(size('nat'), 1);
  expireAll();
  flood(rig, SHORT, SIZE / 8);
  assert.equal(size('nat'), 0);
});

on(['direct'], 'a connection that replaces an expired one releases its masquerade port', () => {
  const syn = packetFrom(web, world.ip).tcp();
  pass(rig, leaving(web), syn);
  expireAll();
  rig.configure({ natLow: 3000, natHigh: 3000 });
  pass(rig, leaving(web), syn);
  assert.equal(mapping(rig)[0].localPort, 3000);
  assert.equal(size('nat'), 1);
});

for (const [what, others] of [
  ['a flood of another container', () => datagrams(2 * SIZE)],
  ['many short connections of the same container', () => flood(rig, SHORT, 2 * SIZE)],
] as const)
  on(
    variants(WAYS),
    `the reply of a slow server arrives after ${what}`,
    () => {
      const sender = what.includes('same') ? client : web;
      pass(rig, leaving(sender), packetFrom(sender, world.ip).tcp());
      const destinationPort = rig.way === 'stack' ? 40_000 : mapping(rig)[0].localPort;
      others();
      const received = packetTo(sender, world.ip).tcp({ sourcePort: 80, destinationPort, flags: 'SA' });
      if (rig.way === 'stack') pass(rig, unwanted(sender), received);
      else pass(rig, arriving, received.ip({ destination: uplink.ip }));
    },
    needsOn,
  );

on(WAYS, 'a denied connection keeps its entry during floods, also after a forged reset', () => {
  connect();
  pass(rig, leaving(web), packet(0, 'R'));
  rig.policy(
    [...isolation(), { subject: db.identity, peer: web.identity, direction: 'ingress', verdict: 'deny' }],
    8,
  );
  const isDropped = (): boolean =>
    rig.send('from_container', db.name, reply(0, 'PA').bytes()).action === SHOT;
  assert.ok(isDropped());
  flood(rig, [[web, packetFrom(web, partner.ip).udp()]], 2 * SIZE);
  assert.ok(isDropped());
  assert.ok(
    [...rig.maps.ct.entries()].some(
      ([key, entry]) => key.highPort === 80 && key.lowPort === 40_000 && entry.sourceEndpoint === web.id,
    ),
  );
});
