/** Connections with rules on requests at the ports of Docker's bridges: both legs through the proxy. */
import assert from 'node:assert/strict';
import { PolicyDirection } from '../../bpf/index.ts';
import { readFrame } from '../support/frame.ts';
import { CASTS, type Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { leaving, packetFrom, packetTo, pass } from './case.ts';
import { PEER_ANY } from './policy-entries.ts';
import { assertRedirected, assertVerdict, between, PortRig, SETTINGS } from './port-rig.ts';
import { sentByProxy, withSlot } from './proxy-frame.ts';
import { TCP } from './published.ts';
import { sharedRig } from './rig.ts';

const rig = sharedRig();
const ports = new PortRig(rig);
const [SET, SLOT] = [7, 0x0102];
const REPLY = { sourcePort: 80, destinationPort: 40000, flags: 'SA' };
const OUTSIDE = { from: 'uplink' };

/** Gives a container rules on the requests to port 80, and the proxy a slot for them. */
function checkRequests({ identity: subject }: Role, side: 'ingress' | 'egress'): void {
  const direction = PolicyDirection[side === 'ingress' ? 'DIRECTION_INGRESS' : 'DIRECTION_EGRESS'];
  const key = { prefixLength: 128, generation: rig.generation, subject, peer: PEER_ANY, direction };
  rig.maps.request.set({ ...key, protocol: TCP, port: 80 }, { far: SET, near: SET, group: 0 });
  rig.maps.slot.set({ egress: 0, ingress: 0, egressAudited: 0, ingressAudited: 0, [side]: SET }, SLOT);
  rig.configure({ proxy: rig.ifindex('bridge') });
}

const ofProxy = (packet: Packet) => ports.sendOfProxy(sentByProxy(packet));
const entering = (packet: Packet, destination: string): Packet =>
  packet.ethernet({ source: SETTINGS.proxyMac, destination });
const deliveredTo = (role: Role, packet: Packet): Packet =>
  packet.ethernet({ source: role.gatewayMac, destination: role.mac });

for (const { family, web, db, client, stranger, world, partner } of CASTS) {
  const test = (title: string, run: () => void): void => ports.test(`${title} (${family})`, run);
  const [syn, synAck] = [between(web, db).tcp(), between(db, web).tcp(REPLY)];
  const [out, ofWorld] = [packetFrom(web, world.ip).tcp(), packetTo(web, world.ip).tcp(REPLY)];

  test("a connection to a neighbour passes the proxy at the client's port", () => {
    checkRequests(db, 'ingress');
    assertRedirected(ports.send(web, syn), withSlot(syn, SLOT));
    assertRedirected(ofProxy(synAck), deliveredTo(web, synAck));
    assertRedirected(ofProxy(syn), entering(syn, db.mac));
    const arrived = ports.carry(web, db, entering(syn, db.mac));
    assertVerdict(arrived, 'passes');
    assert.deepEqual(arrived.data, syn.bytes());
    assertVerdict(ports.send(db, synAck), 'passes');
    assertRedirected(ports.carry(db, web, synAck), withSlot(synAck, 0));
  });

  test("the proxy's connection to the world leaves by the gateway, and the proxy gets the replies", () => {
    checkRequests(web, 'egress');
    assertRedirected(ports.send(web, out), withSlot(out, SLOT));
    assertRedirected(ofProxy(out), entering(out, web.gatewayMac));
    assertRedirected(ports.receive(web, ofWorld, OUTSIDE), withSlot(ofWorld, 0));
  });

  test('the later packets of a connection go to the proxy too', () => {
    checkRequests(db, 'ingress');
    ports.send(web, syn);
    ofProxy(synAck);
    const data = syn.tcp({ flags: 'A' }).payload('GET /');
    for (const _ of [1, 2]) assertRedirected(ports.send(web, data), withSlot(data, SLOT));
  });

  test("a client outside the bridge passes the proxy at the server's port", () => {
    const [asked, answered] = [packetTo(db, world.ip).tcp(), packetFrom(db, world.ip).tcp(REPLY)];
    checkRequests(db, 'ingress');
    assertRedirected(ports.receive(db, asked, OUTSIDE), withSlot(asked, SLOT));
    assertRedirected(ofProxy(answered), entering(answered, db.gatewayMac));
    assertRedirected(ofProxy(asked), deliveredTo(db, asked));
    assertRedirected(ports.send(db, answered), withSlot(answered, 0));
  });

  test('the proxy does not take a connection that a container sends through a router', () => {
    checkRequests(web, 'egress');
    assertVerdict(
      ports.send(web, out.ethernet({ source: web.mac, destination: client.mac })),
      'DROP_NOT_ROUTABLE',
    );
  });

  test('a container cannot escape its rules on requests with another source address', () => {
    checkRequests(web, 'egress');
    assertVerdict(ports.send(web, out.ip({ source: partner.ip })), 'DROP_NOT_ROUTABLE');
  });

  test('the proxy cannot answer on a connection that no client has opened', () => {
    checkRequests(db, 'ingress');
    assertVerdict(ofProxy(synAck), 'DROP_NO_CONNECTION');
  });

  test('a connection is dropped while the proxy has no slot for its rules', () => {
    checkRequests(db, 'ingress');
    rig.maps.slot.delete({ egress: 0, ingress: SET, egressAudited: 0, ingressAudited: 0 });
    assertVerdict(ports.send(web, syn), 'DROP_NO_REQUEST_PROXY');
  });

  test("the proxy's stack takes the frames of both ports, and those of the proxy are counted", () => {
    checkRequests(db, 'ingress');
    assert.ok(ports.send(web, syn).isForReceiver);
    assert.ok(ports.receive(db, packetTo(db, world.ip).tcp(), OUTSIDE).isForReceiver);
    const before = rig.metric(0, 2).packets;
    for (const packet of [synAck, syn]) assertVerdict(ofProxy(packet), 'redirected');
    assert.equal(rig.metric(0, 2).packets, before + 2n);
  });

  test("the proxy's connection to a container on another bridge leaves by the gateway", () => {
    const far = packetFrom(web, stranger.ip).tcp();
    checkRequests(web, 'egress');
    assertRedirected(ports.send(web, far), withSlot(far, SLOT));
    assertRedirected(ofProxy(far), entering(far, web.gatewayMac));
  });

  test("the proxy's MAC address passes the server's rules only on a connection of the proxy", () => {
    ports.restrict(db, 'ingress', { peer: web.identity });
    assertVerdict(ports.carry(web, db, entering(syn, db.mac)), 'DROP_POLICY');
    checkRequests(db, 'ingress');
    ports.send(web, syn);
    ofProxy(syn);
    assertVerdict(ports.carry(web, db, entering(syn, db.mac)), 'passes');
  });

  test('a router with rules on requests gets no routed connection', () => {
    const routed = packetTo(db, world.ip).ip({ destination: partner.ip }).tcp();
    checkRequests(db, 'ingress');
    assertVerdict(ports.receive(db, routed, OUTSIDE), 'DROP_NOT_ROUTABLE');
    assertVerdict(ports.receive(db, routed.tcp({ destinationPort: 81 }), OUTSIDE), 'passes');
  });

  test('the proxy takes no connection to a container on a network of weir', () => {
    ports.moveToWeir(stranger);
    checkRequests(web, 'egress');
    assertVerdict(ports.send(web, packetFrom(web, stranger.ip).tcp()), 'DROP_NOT_ROUTABLE');
  });

  test('a container on a network of weir reaches one on a bridge through its own proxy', () => {
    const asked = packetFrom(stranger, db.ip).tcp();
    const answered = packetTo(stranger, db.ip).tcp(REPLY);
    ports.moveToWeir(stranger);
    rig.prefix(db.ip, world.identity);
    checkRequests(stranger, 'egress');
    pass(rig, leaving(stranger), asked);
    assertRedirected(ofProxy(answered), answered.ip({ ttl: 63 }));
    assert.equal(ofProxy(asked).retval, 0, "the host's stack forwards the proxy's connection");
  });

  test('a connection to the world is reset when its last rules on requests are gone', () => {
    checkRequests(web, 'egress');
    ports.send(web, out);
    ofProxy(ofWorld);
    ports.restrict(db, 'ingress'); // begins a generation without rules on requests
    const { verdict, data } = ports.send(web, out.tcp({ flags: 'A' }));
    assert.deepEqual([verdict, readFrame(data)['tcp']?.['flags']], ['DROP_LEFT_PROXY', 'R']);
  });
}
