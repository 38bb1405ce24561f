/** What the programs count for each edge, as the agent takes it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigFlag, TraceLevel } from '../../bpf/index.ts';
import { Traffic } from '../../network/datapath/index.ts';
import type { TrafficCount } from '../../network/datapath/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, entering, forwarded, leaving, packetFrom, packetTo, pass, translated } from './case.ts';
import type { Where } from './case.ts';
import { alter, connectionOf, only, TCP } from './connection.ts';
import { OTHER_HOST, placeAway, setPath } from './other-host.ts';
import { isolation } from './policy-entries.ts';
import { publicationOf, publish } from './published.ts';
import { sharedRig } from './rig.ts';
import { FORWARDING } from './way.ts';

const WORLD = 2;
/** Half of TRAFFIC_ROOM in traffic.h. */
const SHARE = 6144;
const ACCEPTED = { opened: 1, accepted: 1, refused: 0 };

const rig = sharedRig();
const openTraffic = (): Traffic => new Traffic({ maps: rig.maps, isMigrating: false });
const traffic = openTraffic();

const size = (...packets: Packet[]): number => packets.reduce((sum, item) => sum + item.bytes().length, 0);

/** Takes the counts, which must be of one edge and have these fields. */
function counted(expected: Partial<TrafficCount>): void {
  const counts = traffic.take();
  assert.equal(counts.length, 1, JSON.stringify(counts));
  assert.deepEqual(counts[0], { ...counts[0], ...expected });
}

/** Opens a TCP connection and sends data both ways. Returns its counts. */
function converse(
  [client, syn]: [Where, Packet],
  [server, reply]: [Where, Packet | (() => Packet)],
): Partial<TrafficCount> {
  pass(rig, client, syn);
  const synAck = typeof reply === 'function' ? reply() : reply;
  const ack = syn.tcp({ flags: 'A', acknowledgement: 2 });
  const [question, answer] = [ack.payload('question'), synAck.tcp({ flags: 'PA' }).payload('a long answer')];
  pass(rig, server, synAck);
  for (const packet of [ack, question, question]) pass(rig, client, packet);
  for (const packet of [answer, answer]) pass(rig, server, packet);
  return { ...ACCEPTED, sent: size(syn, ack, question, question), received: size(synAck, answer, answer) };
}

for (const cast of CASTS) {
  const { family, web, db, world, host, uplink } = cast;
  const { syn, ack, reply, data, denied } = connectionOf(cast);
  const { call, callInside, reply: callReply, toUplink, hairpin } = publicationOf(cast);
  const back = { sourcePort: 80, destinationPort: 40000, flags: 'SA' };
  const datagram = packetFrom(web, db.ip).udp({ destinationPort: 99 }).payload('a question of some length');
  const response = packetFrom(db, web.ip).udp({ sourcePort: 99, destinationPort: 40000 }).payload('yes');
  const error = (type: object): Packet => packetFrom(db, web.ip).icmp(type).quoting(datagram);
  const unreachable = error(family === 'IPv4' ? { type: 3, code: 3 } : { type: 1, code: 4 });
  const local = (): Partial<TrafficCount> => converse([leaving(web), syn], [leaving(db), reply]);
  const edge = { source: web.ip, destination: db.ip, destinationPort: 80, protocol: TCP };

  const it = (name: string, run: () => void, options = {}): void =>
    void test(`${family}: ${name}`, options, () => {
      rig.reset();
      traffic.take();
      run();
    });

  it('counts a connection between two containers, with both ends', () => {
    counted({
      ...{ ...edge, ...local(), isAudited: false, sourceEndpoint: web.id, destinationEndpoint: db.id },
      ...{ sourceIdentity: web.identity, destinationIdentity: db.identity },
    });
  });

  it('counts the same on the slow path', () => {
    rig.configure({ traceLevel: TraceLevel.TRACE_MAX });
    counted({ ...edge, ...local() });
  });

  it('returns the bytes of an open connection once, also to another agent', () => {
    counted(local());
    assert.deepEqual(traffic.take(), []);
    pass(rig, leaving(db), data);
    const [count] = openTraffic().take();
    assert.deepEqual([count?.opened, count?.accepted, count?.sent, count?.received], [0, 0, 0, size(data)]);
    assert.deepEqual([...traffic.take(), ...traffic.take()], []);
  });

  it('counts a repeated SYN or SYN-ACK as the same connection, also in a later turn', () => {
    for (const packet of [syn, syn]) pass(rig, leaving(web), packet);
    counted({ opened: 1, accepted: 0, refused: 0 });
    for (const packet of [reply, reply]) pass(rig, leaving(db), packet);
    counted({ opened: 0, accepted: 1, refused: 0 });
  });

  it('counts a reset as a refusal only in answer to the SYN', () => {
    pass(rig, leaving(web), syn);
    pass(rig, leaving(db), reply.tcp({ flags: 'RA' }));
    counted({ opened: 1, accepted: 0, refused: 1 });
    local();
    pass(rig, leaving(db), reply.tcp({ flags: 'RA' }));
    counted(ACCEPTED);
  });

  it('counts the first reply to a datagram as accepted, whatever follows', () => {
    for (const packet of [datagram, datagram]) pass(rig, leaving(web), packet);
    for (const packet of [response, response, unreachable]) pass(rig, leaving(db), packet);
    counted({ ...ACCEPTED, destinationPort: 99, sent: 2 * size(datagram), received: 2 * size(response) });
  });

  it('counts ICMP unreachable as one refusal, and a later reply as another connection', () => {
    pass(rig, leaving(web), datagram);
    for (const packet of [unreachable, unreachable]) pass(rig, leaving(db), packet);
    counted({ opened: 1, accepted: 0, refused: 1, received: 0 });
    pass(rig, leaving(db), response);
    counted(ACCEPTED);
  });

  it('does not count the errors for a large packet, for a missing host and of unknown codes as refusals', () => {
    pass(rig, leaving(web), datagram);
    pass(rig, leaving(db), error(family === 'IPv4' ? { type: 3, code: 4 } : { type: 2, code: 0 }));
    pass(rig, leaving(db), error(family === 'IPv4' ? { type: 3, code: 1 } : { type: 1, code: 3 }));
    pass(rig, leaving(db), error(family === 'IPv4' ? { type: 3, code: 32 + 3 } : { type: 1, code: 32 + 4 }));
    counted({ opened: 1, accepted: 0, refused: 0 });
  });

  it('counts an echo with port 0', () => {
    const [request, answer] = family === 'IPv4' ? [8, 0] : [128, 129];
    pass(rig, leaving(web), packetFrom(web, db.ip).icmp({ type: request, id: 7 }));
    pass(rig, leaving(db), packetFrom(db, web.ip).icmp({ type: answer, id: 7 }));
    counted({ ...ACCEPTED, source: web.ip, destinationPort: 0 });
  });

  it('counts neither denied packets nor stray segments', () => {
    pass(rig, leaving(web), syn.tcp({ destinationPort: 81, flags: 'FA' }));
    rig.policy(denied);
    rig.send('from_container', web.name, syn.bytes());
    assert.deepEqual(traffic.take(), []);
  });

  it('marks a connection that passes only in audit mode', () => {
    rig.policy(denied);
    rig.setFlags(ConfigFlag.CONFIG_AUDIT);
    counted({ ...local(), isAudited: true });
  });

  it('counts no new connection when the policy changes', () => {
    pass(rig, leaving(web), syn);
    rig.policy(isolation(), rig.generation + 1);
    for (const packet of [reply, reply]) pass(rig, leaving(db), packet);
    counted({ ...ACCEPTED, received: 2 * size(reply) });
  });

  it('counts the bytes of a connection that was copied from the maps of another version', () => {
    counted(local());
    alter(rig, { attempt: 0, serial: 0, stamp: 0 });
    for (const packet of [ack, ack]) pass(rig, leaving(web), packet);
    counted({ ...edge, opened: 0, sent: 2 * size(ack) });
  });

  it('counts a connection to a service for its backend', () => {
    balance(rig, cast, [{ address: db.ip, port: 80 }], { port: 81 });
    const request = packetFrom(web, serviceAddress(cast)).tcp({ destinationPort: 81 });
    counted({ ...edge, ...converse([leaving(web), request], [leaving(db), reply]) });
  });

  it('counts a connection of a container to a published port for the real server', () => {
    publish(rig, db);
    const answer = reply.tcp({ destinationPort: 5000 });
    counted({ ...edge, ...converse([leaving(web), hairpin(web)], [leaving(db), answer]) });
  });

  it('counts a connection of the host to a container', () => {
    const request = packetTo(db, host.ip).tcp();
    const counts = converse([entering(db), request], [leaving(db), packetFrom(db, host.ip).tcp(back)]);
    counted({ ...edge, ...counts, source: host.ip, sourceEndpoint: 0 });
  });

  const outward = (): [Where, Packet] => [leaving(web), packetFrom(web, world.ip).tcp()];
  const toWorld = { ...edge, destination: world.ip, destinationIdentity: WORLD };
  const fromWorld = { ...edge, source: '', destination: web.ip, sourceIdentity: WORLD };

  it('counts a masqueraded connection on the direct way', () => {
    rig.setWay('direct');
    const answer = (): Packet => toUplink(world.ip).tcp({ ...back, destinationPort: only(rig)[1].natPort });
    counted({ ...toWorld, ...converse(outward(), [arriving, answer]) });
  });

  it('counts all clients of a published port as one on the direct way', () => {
    rig.setWay('direct');
    publish(rig, web);
    const counts = converse([arriving, call], [leaving(web), callReply]);
    pass(rig, arriving, call.ip({ source: cast.router.ip }));
    counted({ ...fromWorld, ...counts, opened: 2, sent: counts.sent! + size(call) });
  });

  const throughStack = (): void => {
    counted({ ...toWorld, ...converse(outward(), [forwarded(web), packetTo(web, world.ip).tcp(back)]) });
    publish(rig, web);
    const counts = converse([translated(web), callInside], [leaving(web), callReply]);
    pass(rig, translated(web), callInside.ip({ source: cast.router.ip }));
    counted({ ...fromWorld, ...counts, opened: 2, sent: counts.sent! + size(callInside) });
  };
  it("counts connections to and from the world through the host's stack", throughStack, FORWARDING);

  it('counts connections to and from a container of another host', () => {
    const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
    setPath(rig, 'clear');
    placeAway(rig, away, { ...web, identity: 1010 });
    const sent = packetFrom(web, away);
    const received = packetTo(web, away).ethernet({ source: OTHER_HOST.mac, destination: uplink.mac });
    const asClient = converse([leaving(web), sent.tcp()], [arriving, received.tcp(back)]);
    counted({ ...edge, ...asClient, destination: away, destinationEndpoint: 0 });
    const asServer = converse([arriving, received.tcp()], [leaving(web), sent.tcp(back)]);
    counted({ ...edge, ...asServer, source: away, destination: web.ip, sourceEndpoint: 0 });
  });

  const proxy = { program: 'from_l7', device: 'uplink' } as const;
  const withProxy = (): void => {
    const key = { prefixLength: 128, generation: rig.generation, peer: 0, protocol: TCP, port: 80 };
    rig.maps.request.set({ ...key, subject: db.identity, direction: 1 }, { far: 7, near: 7, group: 0 });
    rig.maps.slot.set({ egress: 0, ingress: 7, egressAudited: 0, ingressAudited: 0 }, 1);
    rig.configure({ proxy: rig.ifindex('uplink') });
  };

  it("counts only the client's leg of a connection through the proxy", () => {
    withProxy();
    const counts = converse([leaving(web), syn], [proxy, reply]);
    converse([proxy, syn], [leaving(db), reply]);
    counted({ ...edge, ...counts });
  });

  it('counts a refusal of the server behind the proxy', () => {
    withProxy();
    for (const where of [leaving(web), proxy]) pass(rig, where, syn);
    for (const where of [leaving(db), proxy]) pass(rig, where, reply.tcp({ flags: 'RA' }));
    counted({ opened: 1, accepted: 0, refused: 1 });
  });

  if (family === 'IPv6') continue;
  it('a port scan passes, leaves room for other clients, and has room again in the next turn', () => {
    const before = traffic.missed();
    for (let port = 1000; port < 1000 + SHARE + 10; port++)
      pass(rig, leaving(web), syn.tcp({ destinationPort: port }));
    pass(rig, entering(db), packetTo(db, host.ip).tcp());
    const sources = traffic.take().map(({ source }) => source);
    assert.deepEqual([sources.length, sources.includes(host.ip)], [SHARE + 1, true]);
    assert.equal(traffic.missed() - before, 10);
    pass(rig, leaving(web), syn.tcp({ destinationPort: 999 }));
    counted({ source: web.ip, opened: 1 });
  });
}
