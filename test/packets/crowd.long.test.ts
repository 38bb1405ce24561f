/** Very many connections of one container or client, and idle connections of others. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { EndpointFlag, TraceLevel } from '../../bpf/index.ts';
import type { ProgramName } from '../../bpf/index.ts';
import { testRun } from '../../base/kernel/index.ts';
import { CASTS, client, db, partner, uplink, web, webBack, world } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { arriving, leaving, packetFrom, packetTo, pass } from './case.ts';
import { isolation } from './policy-entries.ts';
import { publicationOf, publish, TCP } from './published.ts';
import { Rig } from './rig.ts';
import { mapping } from './translation.ts';

const REDIRECTED = 7;
/** More than any table can hold. */
const CROWD = 80_000;
const IDLE = 1000;
const PORTS = 60_000;
const rig = new Rig({ weir_multihome: 4096 }); // the agent's sizes
after(() => rig.close());
const [cast] = CASTS;
const { toUplink } = publicationOf(cast);

function start(): void {
  rig.reset('direct');
  rig.configure({ traceLevel: TraceLevel.TRACE_NONE, natLow: 1024, natHigh: 32_767 });
}

function run(program: ProgramName, device: string, data: Buffer): number {
  const context = { ifindex: rig.ifindex(device), ingressIfindex: 0 };
  return testRun(rig.programFd(program), { data, context }).retval;
}

/** The steps of one connection. `remote` is the end outside: its address and port differ for each connection. */
type Step = { program: ProgramName; device: string; packet: Packet; remote: 'source' | 'destination' };

/** Sends the steps for each of very many connections. */
function crowd(steps: readonly Step[], count = CROWD): void {
  const frames = steps.map(({ packet, ...step }) => ({ ...step, data: packet.bytes() }));
  for (let number = 0; number < count; number++)
    for (const { program, device, remote, data } of frames) {
      data.writeUInt16BE(1 + (number % PORTS), remote === 'source' ? 34 : 36);
      data.writeUInt8(5 + Math.floor(number / PORTS), remote === 'source' ? 29 : 33);
      run(program, device, data);
    }
}

const outwards = (packet: Packet): Step => ({
  ...{ program: 'from_container', device: client.name, packet },
  remote: 'destination',
});
const inwards = (packet: Packet): Step => ({
  ...{ program: 'from_uplink', device: 'uplink', packet },
  remote: 'source',
});

/** Connections of `client` to the world, from one port. */
const out = packetFrom(client, partner.ip).tcp({ sourcePort: 3000 });
const back = packetTo(client, partner.ip).ip({ destination: uplink.ip }).tcp({ destinationPort: 3000 });
const OPENED = [
  outwards(out),
  inwards(back.tcp({ flags: 'SA' })),
  outwards(out.tcp({ flags: 'A' })),
] as const;
const CLOSED = [
  outwards(out.tcp({ flags: 'FA' })),
  inwards(back.tcp({ flags: 'FA' })),
  outwards(out.tcp({ flags: 'A' })),
] as const;

/** Opens idle connections of `web` to the world. Returns the next packet of each server. */
function openToWorld(count = IDLE): Buffer[] {
  return Array.from({ length: count }, (_, at) => {
    const port = 1024 + at;
    const sent = packetFrom(web, world.ip).tcp({ sourcePort: port, destinationPort: 443 });
    const received = packetTo(web, world.ip)
      .ip({ destination: uplink.ip })
      .tcp({ sourcePort: 443, destinationPort: port });
    run('from_container', web.name, sent.bytes());
    run('from_uplink', 'uplink', received.tcp({ flags: 'SA' }).bytes());
    run('from_container', web.name, sent.tcp({ flags: 'A' }).bytes());
    return received.tcp({ flags: 'PA' }).bytes();
  });
}

/** Opens idle connections to a published port of `db`. Returns the next packet of each client. */
function openFromWorld(): Buffer[] {
  const target = { address: db.ip, port: 1883, flags: 0, id: 2, slots: 0, affinity: 0 };
  rig.maps.service.set({ address: '0.0.0.0', port: 1883, protocol: TCP }, target);
  return Array.from({ length: IDLE }, (_, at) => {
    const call = toUplink(world.ip).tcp({ sourcePort: 2000 + at, destinationPort: 1883 });
    const reply = packetFrom(db, world.ip).tcp({ sourcePort: 1883, destinationPort: 2000 + at, flags: 'SA' });
    run('from_uplink', 'uplink', call.bytes());
    run('from_container', db.name, reply.bytes());
    run('from_uplink', 'uplink', call.tcp({ flags: 'A' }).bytes());
    return call.tcp({ flags: 'PA' }).bytes();
  });
}

/** Returns how many of the packets from outside have this result. */
function counted(frames: readonly Buffer[], result: number): number {
  return frames.filter((frame) => run('from_uplink', 'uplink', frame) === result).length;
}

test('many short connections to the world do not end idle ones of another container (direct way)', () => {
  start();
  const idle = openToWorld();
  crowd([...OPENED, ...CLOSED]);
  assert.equal(counted(idle, REDIRECTED), IDLE);
});

test('many short connections to a published port do not end idle ones to another (direct way)', () => {
  start();
  publish(rig, web);
  const idle = openFromWorld();
  const call = toUplink(partner.ip).tcp({ destinationPort: 8080 });
  const reply = packetFrom(web, partner.ip).tcp({ sourcePort: 80 });
  const replying = (flags: string): Step => ({ ...outwards(reply.tcp({ flags })), device: web.name });
  const calling = (flags: string): Step => inwards(call.tcp({ flags }));
  crowd([calling('S'), replying('SA'), calling('A'), calling('FA'), replying('FA'), calling('A')]);
  assert.equal(counted(idle, REDIRECTED), IDLE);
});

test('a container that opens more connections than the table holds does not end idle ones of another (direct way)', () => {
  start();
  const idle = openToWorld();
  crowd(OPENED);
  assert.equal(counted(idle, REDIRECTED), IDLE);
  assert.equal(counted(openToWorld(2 * IDLE), REDIRECTED), 2 * IDLE);
});

for (const when of ['', ', also when the policy changes meanwhile'])
  test(`unanswered datagrams do not evict 20,000 open connections to the world${when} (direct way)`, () => {
    start();
    const idle = openToWorld(20_000);
    const datagrams = [outwards(packetFrom(client, partner.ip).udp())];
    crowd(datagrams, 30_000);
    if (when !== '') rig.policy(isolation(), rig.generation + 1);
    crowd(datagrams);
    crowd(datagrams);
    assert.equal(counted(idle, REDIRECTED), 20_000);
  });

test('the reply of a slow server arrives although another container sends 100,000 datagrams meanwhile (direct way)', () => {
  start();
  pass(rig, leaving(web), packetFrom(web, world.ip).tcp());
  const [key] = mapping(rig);
  crowd([outwards(packetFrom(client, partner.ip).udp())], 100_000);
  const received = packetTo(web, world.ip).ip({ destination: uplink.ip });
  pass(rig, arriving, received.tcp({ sourcePort: 80, destinationPort: key.localPort, flags: 'SA' }));
});

test('a SYN flood on a balanced port does not move an idle connection whose backend takes no new ones (direct way)', () => {
  start();
  const frontend = { address: '0.0.0.0', port: 8000 };
  balance(rig, cast, [{ address: db.ip, port: 8080 }], frontend);
  const call = toUplink(world.ip).tcp({ sourcePort: 5000, destinationPort: 8000 });
  pass(rig, arriving, call);
  pass(
    rig,
    leaving(db),
    packetFrom(db, world.ip).tcp({ sourcePort: 8080, destinationPort: 5000, flags: 'SA' }),
  );
  pass(rig, arriving, call.tcp({ flags: 'A' }));
  balance(rig, cast, [{ address: db.ip, port: 8081, number: 2 }], { ...frontend, id: 6 });
  const syn = inwards(call.ip({ source: partner.ip }));
  const synAck = packetFrom(db, partner.ip).tcp({ sourcePort: 8081, flags: 'SA' });
  crowd([syn, { ...outwards(synAck), device: db.name }, syn], 40_000);
  const sent = rig.send('from_uplink', 'uplink', call.tcp({ flags: 'PA' }).bytes());
  assert.equal(sent.bytes.readUInt16BE(36), 8080);
});

test('queries to a server on two networks do not evict the mapping of another container (direct way)', () => {
  start();
  for (const role of [web, webBack]) rig.place(role, { flags: EndpointFlag.ENDPOINT_MULTIHOMED });
  publish(rig, webBack);
  const sent = packetFrom(db, world.ip).udp({ sourcePort: 5060, destinationPort: 5060 });
  pass(rig, leaving(db), sent);
  const received = packetTo(db, world.ip)
    .ip({ destination: uplink.ip })
    .udp({ sourcePort: 5060, destinationPort: 5060 });
  pass(rig, arriving, received);
  pass(rig, leaving(db), sent);
  const query = inwards(toUplink(partner.ip).udp({ destinationPort: 5353 }));
  crowd([query, { ...outwards(packetFrom(web, partner.ip).udp({ sourcePort: 53 })), device: web.name }]);
  pass(rig, arriving, received);
});
