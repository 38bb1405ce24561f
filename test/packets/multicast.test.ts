/** Broadcast and multicast between containers. The copies leave by real devices, where to_container handles them. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { writeSysctl } from '../../base/kernel/index.ts';
import { DropReason, ObservationPoint, TraceLevel } from '../../bpf/index.ts';
import type { Event } from '../../bpf/index.ts';
import { CASTS, client, db, ROLES, stranger, web } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { describeEvent, packetFrom } from './case.ts';
import { selecting } from './policy-entries.ts';
import { Rig } from './rig.ts';

const SHOT = 2;
const FRONT = web.network;
const LINK_LOCAL = 'fe80::42:aff:fed2:a';
const rig = new Rig();
before(async () => {
  for (const role of ROLES) {
    writeSysctl(`net.ipv6.conf.${role.name}.disable_ipv6`, 1); // the kernel's own packets would cause events
    await rig.attach('to_container', role.name);
  }
});
after(() => rig.close());

/** Puts the containers on one Docker network. */
function connect(...members: Role[]): void {
  const ring = members.toSorted((a, b) => rig.ifindex(a.name) - rig.ifindex(b.name));
  for (const [index, role] of ring.entries()) {
    const next = rig.ifindex(ring[(index + 1) % ring.length]!.name);
    rig.place(role, { network: FRONT, groups: [FRONT] }, { next });
  }
}

/** Returns the events of a datagram that web sends to all. */
function send(packet: Packet): Event[] {
  const { action, events } = rig.send('from_container', web.name, packet.bytes());
  assert.equal(action, SHOT, 'the datagram itself goes nowhere');
  return events;
}

/** Returns the addresses of the containers that got a copy. */
function receivers(events: Event[]): string[] {
  const copies = events.filter(
    ({ type, reason }) => type === 4 && reason === ObservationPoint.TRACE_TO_ENDPOINT,
  );
  return copies.map(({ destination }) => destination).toSorted();
}

function reset(...members: Role[]): void {
  rig.reset();
  // at other levels, only packets that change a connection are reported
  rig.configure({ traceLevel: TraceLevel.TRACE_MAX });
  connect(...members);
}

for (const cast of CASTS) {
  const { family, group } = cast;
  const [near, far] = [cast.client.ip, cast.stranger.ip];
  const toGroup = packetFrom(web, group)
    .ethernet({ source: web.mac, destination: family === 'IPv4' ? '01:00:5e:00:00:fb' : '33:33:00:00:00:fb' })
    .udp({ sourcePort: 5000, destinationPort: 5353 });

  test(`${family}: a datagram to a group reaches all other containers of the network`, () => {
    reset(web, client, stranger);
    const events = send(toGroup);
    assert.deepEqual(receivers(events), [near, far]);
    for (const { source } of events) assert.equal(source, cast.web.ip);
  });

  test(`${family}: nothing leaves the network, and a single member has no receivers`, () => {
    reset(web);
    connect(client, stranger);
    rig.place(web, {}, { next: rig.ifindex(web.name) });
    assert.deepEqual(receivers(send(toGroup)), []);
  });

  test(`${family}: policy decides for each receiver`, () => {
    reset(web, client, stranger);
    rig.policy(selecting(client.identity, 'ingress', [{ peer: db.identity }]));
    const events = send(toGroup);
    assert.deepEqual(receivers(events), [far]);
    const drops = events.filter(({ type }) => type === 1);
    assert.deepEqual(
      drops.map((event) => [describeEvent(event), event.destination]),
      [[`drop ${DropReason.DROP_POLICY} ingress`, near]],
    );
  });

  test(`${family}: a copy opens no connection, so the reply needs a policy that allows it`, () => {
    reset(web, client, stranger);
    const reply = packetFrom(client, cast.web.ip).udp({ sourcePort: 5353, destinationPort: 5000 });
    rig.policy(selecting(web.identity, 'ingress', [{ peer: db.identity }]));
    assert.deepEqual(receivers(send(toGroup)), [near, far]);
    assert.equal([...rig.maps.ct.entries()].length, 0);
    assert.equal(rig.send('from_container', client.name, reply.bytes()).action, SHOT);
  });

  test(`${family}: drops a datagram with the source address of another container`, () => {
    reset(web, client, stranger);
    const events = send(toGroup.ip({ source: near }));
    assert.deepEqual(events.map(describeEvent), [`drop ${DropReason.DROP_INVALID_SOURCE_IP} egress`]);
  });

  test(`${family}: drops a datagram for one container that is sent to all`, () => {
    reset(web, client, stranger);
    const events = send(toGroup.ip({ destination: near }));
    assert.deepEqual(events.map(describeEvent), [`drop ${DropReason.DROP_MULTICAST} egress`]);
  });

  test(`${family}: does not forward multicast of the host`, () => {
    reset(web, client);
    const { action } = rig.send('to_container', web.name, toGroup.ip({ source: cast.host.ip }).bytes());
    assert.equal(action, SHOT);
  });

  test(`${family}: copies all fragments of a datagram`, () => {
    reset(web, client, stranger);
    rig.configure({ traceLevel: TraceLevel.TRACE_MAX });
    const large = toGroup.payload(Buffer.alloc(2000));
    for (const part of [large.fragment(0, 1400), large.fragment(1400, 608)])
      assert.deepEqual(receivers(send(part)), [near, far]);
  });
}

test('a broadcast reaches all other containers of the network', () => {
  reset(web, client, stranger);
  for (const address of ['255.255.255.255', '10.210.0.255']) {
    rig.forgetFlows();
    const all = packetFrom(web, address)
      .ethernet({ source: web.mac, destination: 'ff:ff:ff:ff:ff:ff' })
      .udp();
    assert.deepEqual(receivers(send(all)), [client.ip, stranger.ip]);
  }
});

test('receivers see the global address of a sender with a link-local one', () => {
  reset(web, client);
  const query = packetFrom(web, 'ff02::fb')
    .ip({ source: LINK_LOCAL })
    .ethernet({ source: web.mac, destination: '33:33:00:00:00:fb' })
    .udp();
  const { bytes, events } = rig.send('from_container', web.name, query.bytes());
  assert.deepEqual(receivers(events), [client.ip6]);
  assert.equal(bytes.toString('hex'), query.ip({ source: web.ip6 }).bytes().toString('hex'));
});
