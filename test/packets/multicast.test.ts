/** Broadcast and multicast between containers. The copies leave by real devices, where to_container handles them. */
import assert from 'node:assert/strict';
import { PEER_BROADCAST } from '../../policy/index.ts';
import { createSocket } from 'node:dgram';
import type { RemoteInfo } from 'node:dgram';
import { once } from 'node:events';
import { after, before, test } from 'node:test';
import { writeSysctl } from '../../base/kernel/index.ts';
import { DropReason, CtState, ObservationPoint, TraceLevel } from '../../bpf/index.ts';
import type { Event } from '../../bpf/index.ts';
import { CASTS, client, db, ROLES, stranger, web } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { describeEvent, packetFrom } from './case.ts';
import { selecting } from './policy-entries.ts';
import { Rig } from './rig.ts';
import { FORWARDING } from './way.ts';

const [SHOT, NEXT] = [2, 0xffff_ffff];
const VRRP = 112;
/** A socket of the host has this port. */
const HOST_PORT = 5354;
/** Stands for weir0. */
const HOST_DEVICE = 'bridge';
const FRONT = web.network;
const LINK_LOCAL = 'fe80::42:aff:fed2:a';
const rig = new Rig();
const listener = createSocket('udp6');
before(async () => {
  await once(listener.bind(HOST_PORT), 'listening');
  await rig.attach('to_host_device', HOST_DEVICE);
  for (const role of ROLES) {
    writeSysctl(`net.ipv6.conf.${role.name}.disable_ipv6`, 1); // the kernel's own packets would cause events
    await rig.attach('to_container', role.name);
  }
});
after(() => {
  listener.close();
  rig.close();
});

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

/** Whether the host's sockets got a copy. */
function reachesHost(events: Event[]): boolean {
  return events.some(({ type, reason }) => type === 4 && reason === ObservationPoint.TRACE_TO_STACK);
}

const dropOf = (name: keyof typeof DropReason): string => `drop ${DropReason[name]} egress`;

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

  test(`${family}: an entry for broadcast allows the copies at both ends, and no datagram to one container`, () => {
    reset(web, client, stranger);
    const entries = [{ peer: PEER_BROADCAST }];
    rig.policy(selecting(client.identity, 'ingress', entries));
    assert.deepEqual(receivers(send(toGroup)), [near, far]);
    rig.policy(selecting(web.identity, 'egress', entries));
    assert.deepEqual(receivers(send(toGroup)), [near, far]);
    const direct = packetFrom(web, far).udp({ sourcePort: 5000, destinationPort: 5353 });
    assert.equal(rig.send('from_container', web.name, direct.bytes()).action, SHOT);
  });

  test(`${family}: a stream of allowed copies is reported only now and then`, () => {
    reset(web, client);
    const counts = Array.from(
      { length: 20 },
      () => send(toGroup).filter(({ type, ctState }) => type === 5 && ctState === CtState.CT_COPY).length,
    );
    assert.equal(counts[0], 2);
    assert.ok(counts.filter((count) => count === 0).length >= 10, counts.join());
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

  test(`${family}: each member gets one copy, whichever of them sends`, () => {
    reset(web, client, stranger);
    const ofClient = toGroup.ethernet({ source: client.mac }).ip({ source: near });
    const { events } = rig.send('from_container', client.name, ofClient.bytes());
    assert.deepEqual(receivers(events), [cast.web.ip, far]);
    assert.deepEqual(
      events.filter(({ type }) => type !== 5).map(({ type, sourceIdentity }) => [type, sourceIdentity]),
      [
        [4, client.identity],
        [4, client.identity],
      ],
    );
  });

  test(`${family}: copying ends although the sender has just left the ring`, () => {
    reset(client, stranger);
    rig.place(web, {}, { next: rig.ifindex(client.name) });
    assert.ok(receivers(send(toGroup)).length <= 4);
  });

  test(`${family}: a member without an address of the family gets no copy`, () => {
    reset(web, client, stranger);
    const ifindex = rig.ifindex(client.name);
    rig.maps.device.set(ifindex, { ...rig.maps.device.get(ifindex)!, ip4: '0.0.0.0', ip6: '::' });
    assert.deepEqual(receivers(send(toGroup)), [far]);
  });

  test(`${family}: of other protocols than UDP to a port, only whole messages of VRRP are copied`, () => {
    reset(web, client);
    const vrrp = packetFrom(web, group)
      .ethernet({ destination: '01:00:5e:00:00:12' })
      .ip({ protocol: VRRP })
      .payload(Buffer.alloc(16));
    assert.deepEqual(receivers(send(vrrp)), [near]);
    for (const packet of [toGroup.tcp(), toGroup.udp({ destinationPort: 0 }), vrrp.fragment(0, 8)])
      assert.deepEqual(send(packet).map(describeEvent), [dropOf('DROP_MULTICAST')]);
  });

  const toHost = toGroup.udp({ destinationPort: HOST_PORT });
  const withHost = (...members: Role[]): void => {
    reset(...members);
    rig.configure({ host: rig.ifindex(HOST_DEVICE), host4: 0xa9fe_0001 });
  };

  test(`${family}: the host gets a copy if one of its sockets has the port`, () => {
    withHost(web, client);
    const events = send(toHost);
    assert.deepEqual([reachesHost(events), receivers(events)], [true, [near]]);
    assert.equal(reachesHost(send(toGroup)), false);
    withHost(web);
    assert.equal(reachesHost(send(toHost)), true, 'also from the only member of a network');
  });

  test(`${family}: the sender’s policy decides on the copy for the host`, () => {
    withHost(web);
    rig.policy(selecting(web.identity, 'egress', [{ peer: db.identity }]));
    assert.deepEqual(send(toHost).map(describeEvent), [
      'verdict egress deny 133 rule 0 none',
      dropOf('DROP_POLICY'),
    ]);
  });

  /** web and client are on the network whose gateway is the host's address, and stranger is on another one. */
  const twoNetworks = (): void => {
    withHost(web, client);
    connect(stranger);
    for (const [key, first] of [
      [cast.host.ip, web],
      ['::', web],
      ['::1', stranger],
    ] as const)
      rig.maps.rings.set(key, rig.ifindex(first.name));
  };
  const ofHost = toGroup.ip({
    source: cast.host.ip,
    destination: family === 'IPv4' ? '239.1.1.1' : 'ff05::2',
  });
  const sendAsHost = (packet: Packet): Event[] => {
    const { action, events } = rig.send('to_host_device', HOST_DEVICE, packet.bytes());
    assert.equal(action, NEXT);
    return events;
  };

  test(`${family}: a datagram of the host goes to the network of its source address, or to all`, () => {
    twoNetworks();
    const all = [cast.web.ip, near, far];
    const events = sendAsHost(ofHost);
    assert.deepEqual(receivers(events), [cast.web.ip, near]);
    for (const { sourceIdentity } of events) assert.equal(sourceIdentity, cast.host.identity);
    assert.deepEqual(
      receivers(sendAsHost(ofHost.ip({ destination: group }))),
      all,
      'for a group of the link',
    );
    assert.deepEqual(
      receivers(sendAsHost(ofHost.ip({ source: family === 'IPv4' ? '169.254.0.1' : 'fe80::9' }))),
      all,
      'from the address of weir0',
    );
  });

  test(`${family}: no container gets other packets of the host`, () => {
    twoNetworks();
    const others = [
      ...[cast.uplink.ip, cast.unspecified].map((source) => ofHost.ip({ source })),
      ...[ofHost.ip({ destination: near }), ofHost.tcp(), ofHost.udp({ destinationPort: 0 })],
    ];
    for (const packet of others) assert.deepEqual(sendAsHost(packet), []);
  });

  test(`${family}: no container gets a datagram that the host only routes`, FORWARDING, () => {
    twoNetworks();
    const { action, events } = rig.send('to_host_device', HOST_DEVICE, ofHost.bytes(), { from: 'uplink' });
    assert.deepEqual([action, receivers(events)], [SHOT, []]);
  });

  test(`${family}: copies all fragments of the host’s datagram`, () => {
    twoNetworks();
    const large = ofHost.payload(Buffer.alloc(56));
    for (const offset of [0, 32])
      assert.deepEqual(receivers(sendAsHost(large.fragment(offset, 32))), [cast.web.ip, near]);
  });

  test(
    `${family}: a container receives the host’s datagram from its gateway`,
    { timeout: 60_000 },
    async () => {
      twoNetworks();
      const gateway = family === 'IPv4' ? '10.210.0.254' : 'fd00:210::fe';
      const ifindex = rig.ifindex(web.name);
      rig.maps.device.set(ifindex, {
        ...rig.maps.device.get(ifindex)!,
        [family === 'IPv4' ? 'gateway4' : 'gateway6']: gateway,
      });
      const destination = family === 'IPv4' ? '224.0.0.1' : 'ff02::1';
      rig.maps.rings.delete('::1');
      rig.policy(selecting(client.identity, 'ingress', []));
      await using receiver = createSocket(family === 'IPv4' ? 'udp4' : 'udp6');
      await once(receiver.bind(5355), 'listening');
      writeSysctl('net.ipv4.conf.all.rp_filter', 0);
      writeSysctl(`net.ipv4.conf.${web.name}-c.rp_filter`, 0);
      sendAsHost(ofHost.ip({ destination }).udp({ destinationPort: 5355 }));
      assert.equal(((await once(receiver, 'message'))[1] as RemoteInfo).address, gateway);
    },
  );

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

const ofLink = packetFrom(web, 'ff02::fb')
  .ip({ source: LINK_LOCAL })
  .ethernet({ destination: '33:33:00:00:00:fb' });

test('copies all fragments of a sender with a link-local address', () => {
  reset(web, client);
  const large = ofLink.udp().payload(Buffer.alloc(56));
  for (const offset of [0, 32]) assert.deepEqual(receivers(send(large.fragment(offset, 32))), [client.ip6]);
});

test('drops a datagram from a link-local address if the sender has no global one', () => {
  reset(web, client);
  rig.place(web, {}, { ip6: '::', next: rig.ifindex(client.name) });
  assert.deepEqual(send(ofLink.udp()).map(describeEvent), [dropOf('DROP_INVALID_SOURCE_IP')]);
});

test('VRRP keeps its link-local source, unless that is the gateway’s', () => {
  reset(web, client);
  const vrrp = ofLink.ip({ protocol: VRRP }).payload(Buffer.alloc(16));
  const events = send(vrrp);
  assert.deepEqual(receivers(events), [client.ip6]);
  for (const { source } of events) assert.equal(source, LINK_LOCAL);
  for (const source of ['fe80::1', client.ip6])
    assert.deepEqual(send(vrrp.ip({ source })).map(describeEvent), [dropOf('DROP_INVALID_SOURCE_IP')]);
  const hidden = vrrp.ip({ totalLength: 2000 });
  assert.deepEqual(
    send(hidden).map(describeEvent),
    [dropOf('DROP_MULTICAST')],
    'a message with a wrong length is not copied',
  );
});

test('the host gets a broadcast to all, but none to the address of a subnet', () => {
  reset(web, client);
  rig.configure({ host: rig.ifindex(HOST_DEVICE) });
  const to = (address: string): Packet =>
    packetFrom(web, address)
      .ethernet({ destination: 'ff:ff:ff:ff:ff:ff' })
      .udp({ destinationPort: HOST_PORT });
  assert.deepEqual(
    ['255.255.255.255', '10.210.0.255'].map((address) => reachesHost(send(to(address)))),
    [true, false],
  );
});
