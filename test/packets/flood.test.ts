/** A container that opens connections as fast as it can, and the effect on other connections in the shared table. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CtFlag, TraceLevel } from '../../bpf/index.ts';
import { testRun } from '../../kernel/index.ts';
import { client, db, partner, uplink, web, world } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, leaving, packetFrom, packetTo, pass } from './case.ts';
import { selecting } from './policy-entries.ts';
import { Rig } from './rig.ts';
import { mapping } from './translation.ts';

const CONNECTIONS = 200;
/** The tables have a quarter of their usual sizes, which are 65,536 and 44,032. So smaller floods fill them. */
const SIZES = { weir_ct: 16_384, weir_nat: 11_008 };
const FLOOD = 1.5 * SIZES.weir_ct;
/** New connections between two packets of an active one. */
const BETWEEN = 5_000;
const SOURCE_PORT = 34;
const DESTINATION_PORT = 36;
const PORTS = 15_000;
/** RECENT_CONTAINER of the datapath. */
const PLACES = 2048;
/** Return values of a program. */
const REDIRECTED = 7;
const LEFT_TO_HOST = 0xffff_ffff;

const rig = new Rig(SIZES);
after(() => rig.close());

const packet = (at: number, flags: string): Packet =>
  packetFrom(web, db.ip).tcp({ sourcePort: 40_000 + at, destinationPort: 80, flags });
const reply = (at: number, flags: string): Packet =>
  packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40_000 + at, flags });

/** Returns the program's verdict on a frame. */
function run(role: Role, data: Buffer): number {
  const context = { ifindex: rig.ifindex(role.name), ingressIfindex: 0 };
  return testRun(rig.programFd('from_container'), { data, context }).retval;
}

/** web has connections to db, whose policy denies all egress. */
function connect(): void {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  rig.policy(selecting(db.identity, 'egress', []));
  for (let at = 0; at < CONNECTIONS; at++) {
    pass(rig, leaving(web), packet(at, 'S'));
    pass(rig, leaving(db), reply(at, 'SA'));
    pass(rig, leaving(web), packet(at, 'A'));
  }
}

/** client opens connections to web, and web replies. `meanwhile` is called at intervals. */
function flood(meanwhile: () => void): void {
  const syn = packetFrom(client, web.ip).tcp().bytes();
  const synAck = packetFrom(web, client.ip).tcp({ flags: 'SA' }).bytes();
  const ack = packetFrom(client, web.ip).tcp({ flags: 'A' }).bytes();
  for (let number = 0; number < FLOOD; number++) {
    const [from, to] = [1 + (number % PORTS), 1 + Math.floor(number / PORTS)];
    for (const frame of [syn, ack]) {
      frame.writeUInt16BE(from, SOURCE_PORT);
      frame.writeUInt16BE(to, DESTINATION_PORT);
    }
    synAck.writeUInt16BE(to, SOURCE_PORT);
    synAck.writeUInt16BE(from, DESTINATION_PORT);
    assert.equal(run(client, syn), REDIRECTED, 'the flood is forwarded');
    run(web, synAck);
    run(client, ack);
    if (number % BETWEEN === 0) meanwhile();
  }
}

/** Returns how many of web's connections are still in the table, with the replied flag. */
function known(): number {
  return [...rig.maps.ct.entries()].filter(
    ([{ low, high }, { flags }]) => [low, high].includes(db.ip) && (flags & CtFlag.CT_REPLIED) !== 0,
  ).length;
}

function hasConnection(port: number): boolean {
  return [...rig.maps.ct.entries()].some(([{ lowPort, highPort }]) => lowPort === port || highPort === port);
}

test('active connections stay in the table during a flood of new ones', () => {
  connect();
  flood(() => {
    for (let at = 0; at < CONNECTIONS; at++) run(web, packet(at, 'A').bytes());
  });
  assert.ok(known() >= CONNECTIONS * 0.95, `${known()} of ${CONNECTIONS} are known`);
});

test('an evicted idle connection resumes with the next packet of either side', () => {
  connect();
  flood(() => {});
  assert.ok(known() < CONNECTIONS, 'the flood was too small to evict a connection');
  for (let at = 0; at < CONNECTIONS; at += 2) {
    pass(rig, leaving(web), packet(at, 'A'));
    pass(rig, leaving(db), reply(at, 'A'));
    pass(rig, leaving(db), reply(at + 1, 'A'));
    pass(rig, leaving(web), packet(at + 1, 'A'));
  }
});

test('a flood of datagrams to the world does not evict another container’s mapping, and a lost one is restored', () => {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  const sent = packetFrom(web, world.ip).tcp();
  pass(rig, leaving(web), sent);
  const [key] = mapping(rig);
  const received = packetTo(web, world.ip)
    .ip({ destination: uplink.ip })
    .tcp({ sourcePort: 80, destinationPort: key.localPort, flags: 'SA' });
  pass(rig, arriving, received);
  pass(rig, leaving(web), sent.tcp({ flags: 'A' }));

  const datagram = packetFrom(client, world.ip).udp().bytes();
  for (let number = 0; number < PORTS; number++) {
    datagram.writeUInt16BE(1 + number, DESTINATION_PORT);
    for (const _ of [1, 2]) run(client, datagram);
  }
  assert.notEqual(rig.maps.nat.get(key), undefined, 'unanswered datagrams do not evict the mapping');
  rig.maps.nat.delete(key);
  const data = received.tcp({ flags: 'PA' }).bytes();
  assert.notEqual(rig.send('from_uplink', 'uplink', data).action, LEFT_TO_HOST, 'the host would reset it');
  pass(rig, leaving(web), sent.tcp({ flags: 'A' }));
  assert.equal(rig.send('from_uplink', 'uplink', data).action, REDIRECTED, 'it has the same port again');
});

test('the reply of a distant server arrives after thousands of new connections of another container', () => {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  pass(rig, leaving(web), packetFrom(web, world.ip).tcp());
  const [key] = mapping(rig);
  const syn = packetFrom(client, partner.ip).tcp().bytes();
  for (let number = 0; number < SIZES.weir_nat * 0.7; number++) {
    syn.writeUInt16BE(1 + number, DESTINATION_PORT);
    run(client, syn);
  }
  const received = packetTo(web, world.ip)
    .ip({ destination: uplink.ip })
    .tcp({ sourcePort: 80, destinationPort: key.localPort, flags: 'SA' });
  pass(rig, arriving, received);
});

test('a connection that is opened again is in the table, after any number of others', () => {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  pass(rig, leaving(web), packet(0, 'S'));
  pass(rig, leaving(web), packet(0, 'R'));
  for (let at = 1; at < PLACES; at++) run(web, packet(at, 'S').bytes());
  pass(rig, leaving(web), packet(0, 'S'));
  assert.ok(hasConnection(40_000));
});

test('a connection stays in the table when it closes, after any number of others', () => {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  pass(rig, leaving(web), packet(0, 'S'));
  pass(rig, leaving(db), reply(0, 'SA'));
  for (let at = 1; at < PLACES; at++) run(web, packet(at, 'S').bytes());
  pass(rig, leaving(web), packet(0, 'R'));
  assert.ok(hasConnection(40_000));
});

/** web opens and closes connections to db. */
function openAndClose(count: number): void {
  const fromWeb = (flags: string) => ({ role: web, frame: packet(0, flags).bytes(), port: SOURCE_PORT });
  const fromDb = (flags: string) => ({ role: db, frame: reply(0, flags).bytes(), port: DESTINATION_PORT });
  const steps = [fromWeb('S'), fromDb('SA'), fromWeb('A'), fromWeb('FA'), fromDb('FA')];
  for (let number = 1; number <= count; number++)
    for (const { role, frame, port } of steps) {
      frame.writeUInt16BE(number, port);
      run(role, frame);
    }
}

for (const { what, first, answer } of [
  { what: 'connection', first: packetFrom(web, world.ip).tcp(), answer: 'SA' },
  { what: 'query', first: packetFrom(web, world.ip).udp(), answer: undefined },
])
  test(`the first reply to a ${what} arrives after thousands of short connections of the same container`, () => {
    rig.reset();
    rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
    pass(rig, leaving(web), first);
    const [key] = mapping(rig);
    openAndClose(SIZES.weir_ct * 0.3);
    const ports = { sourcePort: key.remotePort, destinationPort: key.localPort };
    const received = packetTo(web, world.ip).ip({ destination: uplink.ip });
    pass(
      rig,
      arriving,
      answer === undefined ? received.udp(ports) : received.tcp({ ...ports, flags: answer }),
    );
  });

test('connections that never got a reply do not shorten the time for the first reply to a new one', () => {
  rig.reset();
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE });
  const datagram = packetFrom(web, db.ip).udp().bytes();
  const sendMany = (first: number, count: number): void => {
    for (let port = first; port < first + count; port++) {
      datagram.writeUInt16BE(port, SOURCE_PORT);
      run(web, datagram);
    }
  };
  sendMany(1, PLACES);
  for (const [key, entry] of [...rig.maps.ct.entries()]) rig.maps.ct.set(key, { ...entry, expires: 1 });
  pass(rig, leaving(web), packetFrom(web, world.ip).tcp());
  const [key] = mapping(rig);
  sendMany(10_000, PLACES - 1);
  const received = packetTo(web, world.ip).ip({ destination: uplink.ip });
  pass(rig, arriving, received.tcp({ sourcePort: 80, destinationPort: key.localPort, flags: 'SA' }));
});
