/** Rare states on weir's networks: expired entries in the way of new ones, and replies that cannot leave. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UDP } from '../../base/core/index.ts';
import { ConfigFlag, DropReason, EventType, IpcacheFlag } from '../../bpf/index.ts';
import { CASTS, GATEWAY } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, delivered, forwarded, leaving, packetFrom, packetTo, pass, type Where } from './case.ts';
import { readDatagram } from './datagram.ts';
import { sentByProxy } from './proxy-frame.ts';
import { publicationOf, publish } from './published.ts';
import { sharedRig, tick } from './rig.ts';
import { FORWARDING } from './way.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';

const rig = sharedRig();
const fromProxy: Where = { program: 'from_l7', device: 'bridge' };

const send = (where: Where, packet: Packet) => rig.send(where.program, where.device, packet.bytes(), where);
const dropOf = (where: Where, packet: Packet): number | undefined =>
  send(where, packet).events.find(({ type }) => type === EventType.EVENT_DROP)?.reason;

for (const cast of CASTS) {
  const { family, web, db, client, host, uplink, world, unspecified, icmp } = cast;

  test(`${family}: a client that uses one port for two addresses of the host gets another backend for the second`, () => {
    for (let sourcePort = 40000; sourcePort < 40016; sourcePort++) {
      rig.reset();
      const backends = [db, client].map(({ ip: address }) => ({ address, port: 8080 }));
      balance(rig, cast, backends, { address: unspecified });
      const seen = [host, uplink].map(({ ip }) =>
        readDatagram(send(leaving(web), packetFrom(web, ip).tcp({ sourcePort })).bytes)!,
      );
      assert.deepEqual(
        seen.map(({ from }) => from.port),
        [sourcePort, sourcePort],
      );
      assert.deepEqual(new Set(seen.map(({ to }) => to.ip)), new Set([db.ip, client.ip]));
    }
  });

  test(`${family}: a connection of the proxy that has closed and expired takes no replies of a new one`, () => {
    const syn = packetFrom(web, db.ip).tcp();
    const synAck = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
    rig.reset();
    rig.configure({ proxy: rig.ifindex(fromProxy.device) });
    pass(rig, fromProxy, sentByProxy(syn));
    pass(rig, fromProxy, sentByProxy(syn.tcp({ flags: 'R' })));
    pass(rig, leaving(web), syn);
    for (const [key, entry] of [...rig.maps.ct.entries()])
      rig.maps.ct.set(key, { ...entry, stamp: 0, ...(key.upstream && { expires: tick() - 1 }) });
    assert.deepEqual(send(leaving(db), synAck).bytes, delivered(synAck, web).bytes());
  });

  test(`${family}: a container that has the address of a neighbour's gateway gets the packets to it`, () => {
    const syn = packetFrom(web, db.ip).tcp();
    rig.reset();
    rig.place(web, {}, { gateway4: db.ip4, gateway6: db.ip6 });
    assert.deepEqual(send(leaving(web), syn).bytes, delivered(syn, db).bytes());
  });

  test(`${family}: a client's error finds its backend without a stored choice, and stores none`, () => {
    const address = serviceAddress(cast);
    const answer = packetFrom(db, web.ip).udp({ sourcePort: 8080, destinationPort: 40000 });
    const heard = answer.ip({ source: address }).udp({ sourcePort: 80 });
    rig.reset();
    balance(rig, cast, [{ address: db.ip, port: 8080 }], { protocol: UDP });
    pass(rig, leaving(web), packetFrom(web, address).udp({ destinationPort: 80 }));
    pass(rig, leaving(db), answer);
    for (const [key] of [...rig.maps.balance.entries()]) rig.maps.balance.delete(key);
    assert.equal(
      dropOf(leaving(web), packetFrom(web, address).icmp({ type: icmp.unreachable }).quoting(heard)),
      undefined,
    );
    assert.deepEqual([...rig.maps.balance.entries()], []);
  });

  test(`${family}: a SYN-ACK gives a client outside no affinity, because its address may be spoofed (direct way)`, () => {
    const { call, reply } = publicationOf(cast);
    rig.reset('direct');
    balance(rig, cast, [{ address: web.ip, port: 80 }], { address: unspecified, port: 8080, affinity: 100 });
    pass(rig, arriving, call);
    pass(rig, leaving(web), reply);
    assert.deepEqual(
      [[...rig.maps.balance.entries()].length, [...rig.maps.affinity.entries()].length],
      [1, 0],
    );
  });

  test(
    `${family}: the stack's reply to a flow from a published port keeps its source (direct way)`,
    FORWARDING,
    () => {
      const answer = packetTo(web, world.ip).udp({ sourcePort: 5000, destinationPort: 53 });
      rig.reset('direct');
      publish(rig, web);
      pass(rig, leaving(web), packetFrom(web, world.ip).udp({ sourcePort: 53, destinationPort: 5000 }));
      const { action, bytes } = send(forwarded(web), answer);
      assert.deepEqual([action, bytes], [0, answer.bytes()]);
    },
  );

  test(`${family}: the client of a service in a disconnected cluster gets no reset from the backend's address`, () => {
    const segment = packetFrom(web, serviceAddress(cast)).tcp({ flags: 'A' });
    rig.reset();
    balance(rig, cast, [{ address: world.ip, port: 8080 }]);
    rig.prefix(world.ip, world.identity, IpcacheFlag.IPCACHE_UNROUTABLE | IpcacheFlag.IPCACHE_DISCONNECTED);
    const answer = readFrame(send(leaving(web), segment).bytes);
    assert.ok(answer[family === 'IPv4' ? 'icmp' : 'icmp6']);
  });
}

test('a reply to an IPv6 client of a container without IPv6 is dropped if its TTL expires (direct way)', () => {
  const [{ web }, six] = CASTS;
  rig.reset('direct');
  onePort(rig);
  publish(rig, web, '::');
  pass(rig, arriving, publicationOf(six).call);
  const reply = packetFrom(web, GATEWAY[4]).tcp({
    sourcePort: 80,
    destinationPort: OUTSIDE_PORT,
    flags: 'SA',
  });
  const { events } = send(leaving(web), reply.ip({ ttl: 1 }));
  assert.deepEqual(
    events.map(({ type, reason }) => [type, reason]),
    [[EventType.EVENT_DROP, DropReason.DROP_TTL_EXCEEDED]],
  );
});

test('a reply to a link-local client is dropped if its hop limit expires (direct way)', () => {
  const [, six] = CASTS;
  const gateway6 = 'fd00:210::fe';
  rig.reset('direct');
  onePort(rig);
  rig.place(six.web, {}, { gateway6 });
  rig.prefix(gateway6, six.host.identity);
  publish(rig, six.web);
  pass(rig, arriving, publicationOf(six).call.ip({ source: 'fe80::c1', destination: 'fe80::a1' }));
  const reply = packetFrom(six.web, gateway6).tcp({
    sourcePort: 80,
    destinationPort: OUTSIDE_PORT,
    flags: 'SA',
  });
  assert.equal(dropOf(leaving(six.web), reply.ip({ ttl: 1 })), DropReason.DROP_TTL_EXCEEDED);
});

test('the reply of a container without IPv6 leaves on the link of a link-local client (direct way)', () => {
  const [{ web }, six] = CASTS;
  const ends = { source: 'fe80::c1', destination: 'fe80::a1' };
  rig.reset('direct');
  rig.setFlags(ConfigFlag.CONFIG_NAMED_UPLINKS);
  onePort(rig);
  publish(rig, web, '::');
  pass(rig, arriving, publicationOf(six).call.ip(ends));
  const reply = packetFrom(web, GATEWAY[4]).tcp({
    sourcePort: 80,
    destinationPort: OUTSIDE_PORT,
    flags: 'SA',
  });
  const { from, to } = readDatagram(send(leaving(web), reply).bytes)!;
  assert.deepEqual([from.ip, to.ip], [ends.destination, ends.source]);
});
