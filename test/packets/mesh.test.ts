/** Packets of containers in another cluster, while this cluster is not encrypted inside and its policy allows everything. */
import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, test } from 'node:test';
import { addressBytes } from '../../base/core/index.ts';
import { decodeHealthProbe, DropReason, encodeHealthProbe, EndpointFlag } from '../../bpf/index.ts';
import { type Event, HealthKind, IpcacheFlag } from '../../bpf/index.ts';
import { meshHostKey, writeMeshPaths } from '../../network/datapath/index.ts';
import { meshIdentity } from '../../base/identity/index.ts';
import { RingBuffer } from '../../base/kernel/index.ts';
import { CASTS, ROLES } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, forwarded, leaving, packetFrom, packetTo, translated, type Where } from './case.ts';
import { OTHER_HOST, placeAway, setPath } from './other-host.ts';
import { PEER_ANY } from './policy-entries.ts';
import { PORT, publish } from './published.ts';
import { inWireguard, RealArrivals } from './real-arrivals.ts';
import { Rig } from './rig.ts';
import { FORWARDING } from './way.ts';

/** Numbers of keys: of this host, and of two hosts of the other cluster. A host of this cluster has the first one too. */
const [OWN, OWNER, SECOND] = [0x01020304, 0x05060708, 0x090a0b0c];
/** The number of the container in its cluster. That of its identity here differs, as when a rule has its name. */
const ANNOUNCED = 1000;
const IDENTITY = meshIdentity(3, 7777);
const NEIGHBOUR = 1010;
const RESERVED = { host: 1, world: 2, health: 4, 'remote-node': 6, relay: 8 };
const [DROP, VERDICT, REDIRECT] = [1, 5, 7];
const OWN_PACKETS: Where = { program: 'to_overlay', device: 'uplink' };

const rig = new Rig();
const real = new RealArrivals(rig);
before(() => real.open(['mesh', 'inside']));
after(() => rig.close());

function prepare(): void {
  rig.reset();
  setPath(rig, 'clear');
  rig.configure({ mesh: rig.ifindex('mesh') });
  rig.maps.nodeKey.set(OWNER, OTHER_HOST.ip);
  writeMeshPaths(
    rig.maps,
    [OWNER, SECOND].map((number) => ({ number, ownNumber: OWN, mtu: 1392 })),
  );
  setEntry(OTHER_HOST.ip, {
    identity: RESERVED['remote-node'],
    flags: 0,
    tunnel: OTHER_HOST.ip,
    announced: 0,
  });
  rig.place(CASTS[0].web, { flags: EndpointFlag.ENDPOINT_MESH | EndpointFlag.ENDPOINT_SPANNED });
  const directions = ['ingress', 'egress'] as const;
  rig.policy(
    ROLES.flatMap(({ identity: subject }) =>
      directions.map((direction) => ({ subject, peer: PEER_ANY, direction })),
    ),
  );
}

function setEntry(
  address: string,
  entry: { identity: number; flags: number; tunnel: string; announced: number },
): void {
  rig.maps.ipcache.set({ prefixLength: 128, address }, { ...entry, network: 0, range: 0, groups: [] });
}

/** Returns the name of the drop reason, if there is one. */
function dropOf(events: readonly Event[]): string | undefined {
  const reason = events.find(({ type }) => type === DROP)?.reason;
  return Object.entries(DropReason).find(([, value]) => value === reason)?.[0];
}

function send(where: Where, packet: Packet): string | undefined {
  return dropOf(rig.send(where.program, where.device, packet.bytes(), where).events);
}

/** Returns "delivered", or the drop reason. */
function receive(
  packet: Packet,
  { from = OWNER, identity = ANNOUNCED, device = 'mesh', receiver = undefined as number | undefined } = {},
): string | undefined {
  const delivered = rig.metric(0, 1).packets;
  const events = real.fromTunnel(device, inWireguard(packet.bytes(), { from, to: OWN, identity, receiver }));
  return rig.metric(0, 1).packets > delivered ? 'delivered' : dropOf(events);
}

for (const { family, web, webBack, db, host, uplink, world } of CASTS)
  describe(family, () => {
    const [range, peer, absent, neighbour] =
      family === 'IPv4'
        ? ['10.222.0.0/16', '10.222.0.9', '10.222.0.10', '10.210.9.5']
        : ['fd12:3456:789a::/48', 'fd12:3456:789a::9', 'fd12:3456:789a::10', 'fd00:210:9::5'];
    const ports = { sourcePort: 5000, destinationPort: 80 };
    const syn = packetTo(web, peer).tcp(ports);
    const ack = packetTo(web, peer)
      .tcp({ ...ports, flags: 'A' })
      .payload(Buffer.alloc(20));
    const answer = (flags: string): Packet =>
      packetFrom(web, peer).tcp({ sourcePort: 80, destinationPort: 5000, flags });
    const onUplink = (packet: Packet): Packet =>
      packet.ethernet({ source: OTHER_HOST.mac, destination: uplink.mac });
    /** Further packets of this connection can take the fast path. */
    const establish = (): void => {
      const steps = [receive(syn), send(leaving(web), answer('SA')), receive(ack), receive(ack)];
      assert.deepEqual(steps, ['delivered', undefined, 'delivered', 'delivered']);
    };

    beforeEach(() => {
      prepare();
      rig.prefix(range, RESERVED.world, IpcacheFlag.IPCACHE_UNROUTABLE);
      setEntry(peer, {
        identity: IDENTITY,
        flags: IpcacheFlag.IPCACHE_REMOTE,
        tunnel: meshHostKey(OWNER),
        announced: ANNOUNCED,
      });
      placeAway(rig, neighbour, { ...web, identity: NEIGHBOUR });
    });

    test('a packet gets the identity that its sender has here, and its events are encrypted', () => {
      const events = real.fromTunnel(
        'mesh',
        inWireguard(syn.bytes(), { from: OWNER, to: OWN, identity: ANNOUNCED }),
      );
      const verdict = events.find(({ type }) => type === VERDICT);
      assert.deepEqual([verdict?.reason, verdict?.sourceIdentity], [0, IDENTITY]);
      assert.deepEqual(new Set(events.map(({ encrypted }) => encrypted)), new Set([1]));
    });

    test('a packet leaves through WireGuard with the identity of its sender, and its events are encrypted', () => {
      const frame = packetFrom(web, peer).tcp();
      const { action, bytes, events } = rig.send('from_container', web.name, frame.bytes());
      const expected = inWireguard(frame.ip({ ttl: 63 }).bytes(), {
        from: OWN,
        to: OWNER,
        identity: web.identity,
        receiver: ANNOUNCED,
      });
      assert.deepEqual([action, bytes.toString('hex')], [REDIRECT, expected.toString('hex')]);
      assert.deepEqual(new Set(events.map(({ encrypted }) => encrypted)), new Set([1]));
    });

    for (const [when, given, packet] of [
      ['a new connection', (): void => {}, syn],
      ['an open connection', establish, ack],
    ] as const) {
      test(`${when} accepts only the announced identity`, () => {
        const { relay, ...others } = RESERVED;
        for (const identity of [ANNOUNCED + 1, IDENTITY, 7777, web.identity, ...Object.values(others)]) {
          rig.forgetFlows();
          given();
          assert.equal(receive(packet, { identity }), 'DROP_INVALID_IDENTITY', `identity ${identity}`);
        }
        assert.equal(receive(packet, { identity: relay }), 'DROP_FOREIGN_SENDER');
        assert.equal(receive(packet, { identity: 0 }), 'DROP_FOREIGN_SENDER');
        assert.equal(receive(packet), 'delivered');
      });

      test(`${when} accepts nothing that was allowed for a former identity of the receiver`, () => {
        given();
        for (const receiver of [web.identity + 1, web.identity + 256])
          assert.equal(receive(packet, { receiver }), 'DROP_INVALID_IDENTITY', `identity ${receiver}`);
        assert.equal(receive(packet, { receiver: web.identity }), 'delivered');
      });

      test(`${when} accepts only the host that owns the address`, () => {
        given();
        for (const sender of [{ from: SECOND }, { from: 77 }, { device: 'inside' }])
          assert.equal(receive(packet, sender), 'DROP_FOREIGN_SENDER', JSON.stringify(sender));
      });

      test(`${when} accepts nothing in the clear`, FORWARDING, async () => {
        given();
        assert.equal(send(arriving, onUplink(packet)), 'DROP_UNENCRYPTED');
        assert.equal(send(forwarded(web), packet), 'DROP_INVALID_SOURCE_IP');
        const inVxlan = async (sender: string, identity = ANNOUNCED): Promise<string | undefined> =>
          dropOf(await real.fromVxlan(sender, identity, packet.bytes()));
        assert.equal(await inVxlan(meshHostKey(OWNER)), 'DROP_UNENCRYPTED');
        assert.equal(await inVxlan(OTHER_HOST.ip), 'DROP_FOREIGN_SENDER');
        assert.equal(await inVxlan(OTHER_HOST.ip, RESERVED.relay), 'DROP_FOREIGN_SENDER');
      });

      test(`${when} sends nothing without a way`, () => {
        given();
        const reply = packet === syn ? answer('S') : answer('A');
        assert.equal(send(leaving(web), reply), undefined);
        // the bare map starts no new epoch, so the fast path finds the connection
        assert.ok(rig.maps.node.map.delete(addressBytes(meshHostKey(OWNER))));
        assert.equal(send(leaving(web), reply), 'DROP_NO_KEY');
      });
    }

    test('only an address on a mesh network is reachable', FORWARDING, () => {
      publish(rig, web);
      const published = (destination: string): Packet =>
        syn.ip({ destination }).tcp({ destinationPort: PORT });
      const others = [db.ip, webBack.ip, host.ip, uplink.ip, neighbour, world.ip];
      for (const address of others) assert.equal(receive(published(address)), 'DROP_NOT_IN_MESH', address);
      assert.equal(send(translated(web), syn), 'DROP_INVALID_SOURCE_IP');
      rig.setWay('direct');
      assert.equal(send(arriving, onUplink(published(uplink.ip))), 'DROP_INVALID_SOURCE_IP');
    });

    test('only an address on a mesh network reaches the other cluster', () => {
      for (const role of [db, webBack])
        assert.equal(send(leaving(role), packetFrom(role, peer).tcp()), 'DROP_NOT_IN_MESH');
      assert.equal(
        send(OWN_PACKETS, packetFrom(web, peer).ip({ source: host.ip }).tcp()),
        'DROP_NOT_IN_MESH',
      );
    });

    test('a number on the mesh device never stands for a host of this cluster', () => {
      const packet = packetTo(web, neighbour).tcp();
      assert.equal(receive(packet, { identity: NEIGHBOUR }), 'DROP_FOREIGN_SENDER');
      assert.equal(receive(packet, { identity: NEIGHBOUR, device: 'inside' }), 'delivered');
    });

    test('a packet with other headers than those of weir gives nothing', () => {
      const [protocol, gre] = family === 'IPv4' ? [23, 34] : [20, 54];
      for (const [what, offset] of Object.entries({
        'IP protocol': protocol,
        'GRE flags': gre,
        'GRE protocol': gre + 3,
      })) {
        const frame = inWireguard(syn.bytes(), { from: OWNER, to: OWN, identity: ANNOUNCED });
        assert.equal(
          dropOf(real.fromTunnel('mesh', frame.fill(0x21, offset, offset + 1))),
          'DROP_FOREIGN_SENDER',
          what,
        );
      }
    });

    test('a reserved identity gives nothing, with any source', () => {
      publish(rig, web);
      for (const source of [
        host.ip,
        world.ip,
        neighbour,
        ...(family === 'IPv4' ? [OTHER_HOST.ip] : [meshHostKey(OWNER)]),
      ])
        for (const [name, identity] of Object.entries(RESERVED))
          assert.equal(
            receive(syn.ip({ source }), { identity }),
            'DROP_FOREIGN_SENDER',
            `${name} from ${source}`,
          );
    });

    test('an address of the range that no container has is not the world', FORWARDING, () => {
      const packet = syn.ip({ source: absent });
      assert.equal(send(leaving(web), packetFrom(web, absent).tcp()), 'DROP_STALE_OR_UNROUTABLE');
      assert.equal(receive(packet), 'DROP_FOREIGN_SENDER');
      assert.equal(send(forwarded(web), packet), 'DROP_INVALID_SOURCE_IP');
      publish(rig, web);
      const published = packet.ip({ destination: uplink.ip }).tcp({ destinationPort: PORT });
      assert.equal(send(translated(web), packet), 'DROP_INVALID_SOURCE_IP');
      rig.setWay('direct');
      assert.equal(send(arriving, onUplink(published)), 'DROP_INVALID_SOURCE_IP');
    });
  });

function probe(kind: number): Buffer {
  const headers = Buffer.from(`${'02'.repeat(12)}08004500004400004000fffd0000c0000008c0000008`, 'hex');
  const fields = { host: meshHostKey(OWNER), token: 99n, time: 0n, size: 0, boot: 0, idle: 0, kind };
  return Buffer.concat([headers, encodeHealthProbe(fields)]);
}

test('only replies of another cluster reach the agent, in a ring of their own', (context) => {
  prepare();
  const rings = [rig.maps.meshProbes, rig.maps.probes].map((map) => new RingBuffer(map));
  context.after(() => rings.forEach((ring) => ring.close()));
  const reported = (device: string, kind: number, from = OWNER): string[][] => {
    real.fromTunnel(device, inWireguard(probe(kind), { from, to: OWN, identity: RESERVED.health }));
    return rings.map((ring) => {
      const hosts: string[] = [];
      ring.consume((bytes) => hosts.push(decodeHealthProbe(bytes).host));
      return hosts;
    });
  };
  assert.deepEqual(reported('mesh', HealthKind.HEALTH_REPLY), [[meshHostKey(OWNER)], []]);
  assert.deepEqual(reported('mesh', HealthKind.HEALTH_REPLY, SECOND), [[meshHostKey(SECOND)], []]);
  assert.deepEqual(reported('mesh', HealthKind.HEALTH_REPLY, 77), [[], []]);
  assert.deepEqual(reported('mesh', HealthKind.HEALTH_ALERT), [[], []]);
  assert.deepEqual(reported('inside', HealthKind.HEALTH_REPLY), [[], [OTHER_HOST.ip]]);
});
