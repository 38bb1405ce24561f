/** One client port, several paths to one server: each further connection gets another source port. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DropReason, EndpointFlag, StackTag } from '../../bpf/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import { readFrame } from '../support/frame.ts';
import { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, forwarded, leaving, packetFrom, packetTo, type Where } from './case.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import { sharedRig, type Sent } from './rig.ts';
import { FORWARDING, titleOn, type Way, WAYS } from './way.ts';

const PROTOCOLS = { tcp: 6, udp: 17 } as const;
type Transport = keyof typeof PROTOCOLS;
const [OWN, SERVER_PORT] = [40000, 80];
const RELAY_IDENTITY = 8;
const MAC = '02:88:00:00:00:77';
const PLAIN = { flags: 0, network: 0, groups: [], range: 0, announced: 0 };

/** How a client's packets reach the programs: `packet` has its addresses, and `wrap` adds the headers of a tunnel. */
interface Path {
  name: string;
  where: Where;
  packet: Packet;
  port: number;
  wrap?: (packet: Packet) => Packet;
}

interface Ends {
  source: string;
  sourcePort: number;
  destination: string;
  destinationPort: number;
}

const rig = sharedRig();

function endsOf(bytes: Buffer): Ends {
  const { ipv4, ipv6, tcp, udp } = readFrame(bytes);
  assert.ok(tcp?.['checksumIsRight'] === true || udp?.['checksum'] === 'right', 'the checksum is wrong');
  const { source, destination, sourcePort, destinationPort } = { ...ipv4, ...ipv6, ...tcp, ...udp };
  return { source, sourcePort, destination, destinationPort } as Ends;
}

function dropsOf({ events }: Sent): number[] {
  return events.filter(({ type }) => type === 1).map(({ reason }) => reason);
}

function send(where: Where, packet: Packet): Sent {
  return rig.send(where.program, where.device, packet.bytes(), where);
}

function forward(where: Where, packet: Packet): Ends {
  const sent = send(where, packet);
  assert.deepEqual(dropsOf(sent), []);
  return endsOf(sent.bytes);
}

function withPorts(
  packet: Packet,
  transport: Transport,
  [sourcePort, destinationPort]: number[],
  flags: string,
): Packet {
  const ports = { sourcePort: sourcePort!, destinationPort: destinationPort! };
  return transport === 'tcp'
    ? packet.tcp({ ...ports, flags })
    : packet.udp(ports).payload('a datagram of some size');
}

for (const cast of CASTS) {
  const { family, web, db, world, uplink } = cast;
  const at = (four: string, six: string): string => (family === 'IPv4' ? four : six);
  const relays = Array.from({ length: 40 }, (_, index) =>
    at(`192.0.2.${100 + index}`, `2001:db8::${100 + index}`),
  );
  const virtual = serviceAddress(cast);

  const prepare = (way: Way = 'stack'): void => {
    rig.reset(way);
    rig.configure({ overlay: 99 });
    rig.place(db, { flags: EndpointFlag.ENDPOINT_SPANNED });
    for (const address of relays) {
      rig.maps.ipcache.set({ prefixLength: 128, address }, { ...PLAIN, identity: 6, tunnel: address });
      const segment = { ifindex: rig.ifindex('uplink'), mac: MAC, ownMac: uplink.mac };
      rig.maps.node.set(address, { ...segment, address, ownAddress: uplink.ip, flags: 0, mtu: 1450 });
    }
    const backends = [{ address: db.ip, port: SERVER_PORT }];
    for (const protocol of Object.values(PROTOCOLS)) {
      rig.maps.relayed.set({ ...backends[0]!, protocol }, 1);
      for (const port of [80, 81]) balance(rig, cast, backends, { port, protocol });
      for (const port of [8000, 8001])
        balance(rig, cast, backends, { address: at('0.0.0.0', '::'), port, protocol });
    }
  };
  const ofContainer = (name: string, address: string, port: number, role = web): Path => ({
    name,
    where: leaving(role),
    packet: packetFrom(role, address),
    port,
  });
  const throughRelay = (index: number): Path => ({
    name: `relay ${index}`,
    where: arriving,
    packet: packetTo(db, world.ip),
    port: SERVER_PORT,
    wrap: (packet) =>
      new Packet()
        .ethernet({ source: MAC, destination: uplink.mac })
        .ip({ source: relays[index]!, destination: uplink.ip })
        .udp({ sourcePort: 50000, destinationPort: 8472, checksum: 0 })
        .payload(Buffer.concat([Buffer.from([8, 0, 0, 0, 0, 0, RELAY_IDENTITY, 0]), packet.bytes()])),
  });
  const onUplink = (port: number): Path => ({
    name: `published port ${port}`,
    where: arriving,
    packet: publicationOf(cast).toUplink(world.ip),
    port,
  });
  const direct = ofContainer('its address', db.ip, SERVER_PORT);
  const service = ofContainer('a service', virtual, 80);
  const netfilter: Path = {
    name: 'netfilter',
    where: { ...forwarded(db), priority: StackTag.STACK_PUBLISHED },
    packet: packetTo(db, world.ip),
    port: SERVER_PORT,
  };

  const requestOf = (path: Path, transport: Transport, flags: string, own = OWN): Packet => {
    const packet = withPorts(path.packet, transport, [own, path.port], flags);
    return path.wrap?.(packet) ?? packet;
  };
  const replyTo = (seen: Ends, transport: Transport, flags: string): Packet =>
    withPorts(packetFrom(db, seen.source), transport, [SERVER_PORT, seen.sourcePort], flags);
  /** Sends a request and its reply, which has to come from where the request went. Returns what the server has seen. */
  const exchange = (path: Path, transport: Transport, flags: 'S' | 'A', own = OWN): Ends => {
    const asked = endsOf(withPorts(path.packet, transport, [own, path.port], flags).bytes());
    const seen = forward(path.where, requestOf(path, transport, flags, own));
    assert.deepEqual([seen.destination, seen.destinationPort], [db.ip, SERVER_PORT]);
    assert.deepEqual(forward(leaving(db), replyTo(seen, transport, flags === 'S' ? 'SA' : 'A')), {
      source: asked.destination,
      sourcePort: asked.destinationPort,
      destination: asked.source,
      destinationPort: own,
    });
    return seen;
  };
  const forgetUnmapped = (): void => {
    for (const [key, { clientPort }] of [...rig.maps.ct.entries()])
      if (clientPort === 0) rig.maps.ct.delete(key);
  };

  const groups: [client: string, ways: readonly Way[], paths: Path[]][] = [
    [
      'a container',
      WAYS,
      [
        direct,
        service,
        ofContainer('another service', virtual, 81),
        ofContainer('a published port', uplink.ip, 8000),
      ],
    ],
    [
      'the server itself',
      WAYS,
      [ofContainer('a service', virtual, 80, db), ofContainer('a published port', uplink.ip, 8000, db)],
    ],
    ['a client outside', ['direct'], [onUplink(8000), onUplink(8001), throughRelay(0)]],
    ['a client outside', ['stack'], [netfilter, throughRelay(0), throughRelay(1)]],
  ];
  for (const [client, ways, paths] of groups)
    for (const way of ways)
      for (const [first, second] of paths.flatMap((one) =>
        paths.flatMap((other) => (one === other ? [] : [[one, other] as const])),
      ))
        test(
          titleOn(
            way,
            `${family}: ${client} uses one port through ${first.name}, and then through ${second.name}`,
          ),
          [first, second].includes(netfilter) ? FORWARDING : {},
          () => {
            prepare(way);
            for (const transport of ['tcp', 'udp'] as const) {
              const seen = [first, second].map((path) => exchange(path, transport, 'S'));
              assert.notEqual(seen[1]!.sourcePort, seen[0]!.sourcePort);
              for (let round = 0; round < 3; round++)
                assert.deepEqual([exchange(first, transport, 'A'), exchange(second, transport, 'A')], seen);
              forgetUnmapped();
              assert.deepEqual(exchange(second, transport, 'A'), seen[1], 'after the end of the first');
            }
          },
        );

  const remapped = (transport: Transport, own = OWN): Ends => {
    prepare();
    exchange(direct, transport, 'S', own);
    return exchange(service, transport, 'S', own);
  };

  test(`${family}: one socket reaches a server through 40 relays`, () => {
    prepare();
    const ports = (): number[] =>
      relays.map((_, index) => exchange(throughRelay(index), 'udp', 'A').sourcePort);
    const first = ports();
    assert.equal(new Set(first).size, relays.length);
    assert.deepEqual(ports(), first);
  });

  test(`${family}: a repeated SYN gets the same source port`, () => {
    const seen = remapped('tcp');
    assert.deepEqual(exchange(service, 'tcp', 'S'), seen);
    assert.equal([...rig.maps.ct.entries()].length, 2);
  });

  test(`${family}: a client that uses a mapped port itself gets another one`, () => {
    const seen = remapped('tcp');
    assert.notEqual(exchange(service, 'tcp', 'S', seen.sourcePort).sourcePort, seen.sourcePort);
    assert.deepEqual(exchange(service, 'tcp', 'A'), seen);
  });

  test(`${family}: a SYN through another address leaves a half-closed connection alone`, () => {
    prepare();
    const seen = exchange(service, 'tcp', 'S');
    forward(service.where, requestOf(service, 'tcp', 'FA'));
    assert.notEqual(exchange(direct, 'tcp', 'S').sourcePort, seen.sourcePort);
    assert.deepEqual(exchange(service, 'tcp', 'A'), seen);
  });

  test(`${family}: a privileged port stays privileged, and a masquerade port stays one`, () => {
    const ranges = [
      [520, 512, 599],
      [900, 600, 1023],
      [80, 600, 1023],
      [NAT.low, NAT.low, NAT.high],
    ] as const;
    for (const [own, low, high] of ranges) {
      const { sourcePort } = remapped('tcp', own);
      assert.ok(sourcePort !== own && sourcePort >= low && sourcePort <= high, `${own} became ${sourcePort}`);
    }
    prepare();
    rig.configure({ natLow: 2000, natHigh: OWN - 1 });
    for (let own = OWN; own < OWN + 200; own += 2) {
      exchange(direct, 'tcp', 'S', own);
      const { sourcePort } = exchange(service, 'tcp', 'S', own);
      assert.ok(sourcePort > 1023 && (sourcePort < 2000 || sourcePort >= OWN), `${own} became ${sourcePort}`);
    }
  });

  test(`${family}: without a free port, the SYN is dropped, and refused when it is repeated`, () => {
    prepare();
    rig.configure({ natLow: OWN, natHigh: OWN });
    exchange(direct, 'tcp', 'S');
    const syn = requestOf(service, 'tcp', 'S');
    assert.deepEqual(dropsOf(send(service.where, syn)), [DropReason.DROP_PORT_CLASH]);
    const { bytes } = send(service.where, syn);
    assert.deepEqual([endsOf(bytes).source, readFrame(bytes)['tcp']?.['flags']], [virtual, 'RA']);
  });

  for (const [what, change] of Object.entries({
    expired: { expires: 0 },
    finished: { initiatorClosed: 1, responderClosed: 1 },
  }))
    test(`${family}: the only other port is free again when its connection has ${what}`, () => {
      prepare();
      rig.configure({ natLow: OWN, natHigh: OWN + 1 });
      exchange(direct, 'tcp', 'S');
      assert.equal(exchange(service, 'tcp', 'S').sourcePort, OWN + 1);
      const third = requestOf(ofContainer('another port', virtual, 81), 'tcp', 'S');
      assert.deepEqual(dropsOf(send(service.where, third)), [DropReason.DROP_PORT_CLASH]);
      for (const [key, entry] of [...rig.maps.ct.entries()])
        if (entry.clientPort !== 0) rig.maps.ct.set(key, { ...entry, ...change });
      assert.equal(forward(service.where, third).sourcePort, OWN + 1);
    });

  test(`${family}: a new policy stops a remapped connection in both directions`, () => {
    const seen = remapped('tcp');
    exchange(service, 'tcp', 'A');
    rig.policy(selecting(db.identity, 'ingress', [{ peer: db.identity }]), rig.generation + 1);
    assert.deepEqual(dropsOf(send(service.where, requestOf(service, 'tcp', 'A'))), [DropReason.DROP_POLICY]);
    assert.deepEqual(dropsOf(send(leaving(db), replyTo(seen, 'tcp', 'A'))), [DropReason.DROP_POLICY]);
  });

  test(`${family}: a remapped connection keeps a backend that the service has lost`, () => {
    const seen = remapped('tcp');
    balance(rig, cast, [{ address: cast.client.ip, port: SERVER_PORT, number: 2 }], { id: 6 });
    assert.deepEqual(exchange(service, 'tcp', 'A'), seen);
  });

  test(`${family}: later fragments of a remapped datagram follow the first one`, () => {
    const seen = remapped('udp');
    forgetUnmapped();
    const datagrams = [
      [service.where, requestOf(service, 'udp', ''), [web.ip, db.ip]],
      [leaving(db), replyTo(seen, 'udp', ''), [virtual, web.ip]],
    ] as const;
    for (const [where, datagram, addresses] of datagrams)
      for (const fragment of [datagram.fragment(0, 16), datagram.fragment(16, 15)]) {
        const { ipv4, ipv6 } = readFrame(send(where, fragment).bytes);
        assert.deepEqual([(ipv4 ?? ipv6)?.['source'], (ipv4 ?? ipv6)?.['destination']], addresses);
      }
    assert.equal([...rig.maps.ct.entries()].length, 1);
  });

  const unreachable = family === 'IPv4' ? { type: 3, code: 3 } : { type: 1, code: 4 };
  /** Returns the ports of the packet that an ICMP error quotes. */
  const quotedPorts = ({ bytes }: Sent): number[] => {
    const offset = 14 + 8 + 2 * (family === 'IPv4' ? 20 : 40);
    const { icmp, icmp6 } = readFrame(bytes);
    assert.equal((icmp ?? icmp6)?.['checksumIsRight'], true);
    return [bytes.readUInt16BE(offset), bytes.readUInt16BE(offset + 2)];
  };

  test(`${family}: errors of both ends quote the ports that their receiver has used`, () => {
    const { sourcePort } = remapped('udp');
    const request = packetTo(db, web.ip).udp({ sourcePort, destinationPort: SERVER_PORT });
    const ofServer = packetFrom(db, web.ip).icmp(unreachable).quoting(request);
    assert.deepEqual(quotedPorts(send(leaving(db), ofServer)), [OWN, 80]);
    const reply = packetTo(web, virtual).udp({ sourcePort: 80, destinationPort: OWN });
    const ofClient = packetFrom(web, virtual).icmp(unreachable).quoting(reply);
    assert.deepEqual(quotedPorts(send(leaving(web), ofClient)), [SERVER_PORT, sourcePort]);
  });

  test(`${family}: an error of the gateway quotes the client's own port (direct way)`, () => {
    prepare('direct');
    exchange(service, 'udp', 'S');
    const outside = ofContainer('a fixed backend', virtual, 82);
    balance(rig, cast, [{ address: world.ip, port: 9 }], { id: 6, port: 82, protocol: PROTOCOLS.udp });
    forward(leaving(web), requestOf(ofContainer('its address', world.ip, 9), 'udp', ''));
    assert.deepEqual(quotedPorts(send(leaving(web), requestOf(outside, 'udp', '').ip({ ttl: 1 }))), [
      OWN,
      82,
    ]);
  });

  test(
    `${family}: the host's error about a reply reaches the server with the mapped port`,
    FORWARDING,
    () => {
      prepare();
      exchange(throughRelay(0), 'udp', 'S');
      const { sourcePort } = exchange(netfilter, 'udp', 'S');
      const reply = packetFrom(db, world.ip).udp({ sourcePort: SERVER_PORT, destinationPort: OWN });
      const error = packetTo(db, cast.host.ip).icmp(unreachable).quoting(reply);
      assert.deepEqual(quotedPorts(send({ program: 'to_container', device: db.name }, error)), [
        SERVER_PORT,
        sourcePort,
      ]);
    },
  );

  test(`${family}: a relayed connection continues after its backend has left the service, and no new one opens`, () => {
    prepare();
    const path = throughRelay(0);
    const seen = exchange(path, 'tcp', 'S');
    rig.maps.relayed.delete({ address: db.ip, port: SERVER_PORT, protocol: PROTOCOLS.tcp });
    assert.deepEqual(exchange(path, 'tcp', 'A'), seen);
    for (const packet of [
      requestOf(path, 'tcp', 'S', OWN + 1),
      requestOf(path, 'tcp', 'A', OWN + 1),
      requestOf(throughRelay(1), 'tcp', 'S'),
    ])
      assert.deepEqual(dropsOf(send(arriving, packet)), [DropReason.DROP_NOT_PUBLISHED]);
  });
}
