/** Floating addresses, and connections to them that move. test/lab/floating-handover.long.test.ts has whole ones. */
import assert from 'node:assert/strict';
import { EndpointFlag, IpcacheFlag, RelayedFlag, StackTag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance } from './balanced.ts';
import { arriving, forwarded, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';

const IDENTITY = { host: 1, relay: 8, node: 6, container: 1010 } as const;
const MAC = '02:88:00:00:00:77';
const PLAIN = { network: 0, groups: [], range: 0, announced: 0, tunnel: '::', flags: 0 };
const FLOATING = RelayedFlag.RELAYED_PUBLISHED | RelayedFlag.RELAYED_FLOATING;

for (const cast of CASTS) {
  const { family, web, db, world, uplink } = cast;
  const at = (four: string, six: string): string => (family === 'IPv4' ? four : six);
  const [first, second] = [at('192.0.2.77', '2001:db8::77'), at('192.0.2.78', '2001:db8::78')];
  const [floating, away] = [at('192.0.2.240', '2001:db8::240'), at('10.210.9.5', 'fd00:210:9::5')];

  /** `db` has port 8000 on all addresses of the host, and port 8001 on the floating one. */
  const held = (rig: Rig): void => {
    const entry = { ...PLAIN, identity: IDENTITY.host, flags: IpcacheFlag.IPCACHE_FLOATING };
    rig.maps.ipcache.set({ prefixLength: 128, address: floating }, entry);
    balance(rig, cast, [{ address: db.ip, port: 80 }], { address: at('0.0.0.0', '::'), port: 8000 });
    balance(rig, cast, [{ address: db.ip, port: 80 }], { address: floating, port: 8001 });
  };
  const toFloating = (destinationPort: number): Packet => packetFrom(web, floating).tcp({ destinationPort });
  const ports: Case[] = [
    ...[8000, 8001].map((destinationPort): Case => ({
      name: `the direct way leaves port ${destinationPort} of a floating address to netfilter`,
      where: arriving,
      given: held,
      packet: publicationOf(cast).toUplink(world.ip).ip({ destination: floating }).tcp({ destinationPort }),
      verdict: 'untouched',
    })),
    {
      name: 'a container reaches a port of a floating address',
      where: leaving(web),
      given: held,
      packet: toFloating(8001),
      verdict: 'redirect',
      becomes: packetTo(db, web.ip).ip({ ttl: 63 }).tcp({ destinationPort: 80 }),
    },
  ];

  const cluster = (rig: Rig, flags = FLOATING): void => {
    rig.configure({ overlay: 99 });
    for (const address of [first, second]) {
      rig.maps.ipcache.set(
        { prefixLength: 128, address },
        { ...PLAIN, identity: IDENTITY.node, tunnel: address },
      );
      const segment = { ifindex: rig.ifindex('uplink'), mac: MAC, ownMac: uplink.mac };
      rig.maps.node.set(address, { ...segment, address, ownAddress: uplink.ip, flags: 0, mtu: 1450 });
    }
    const remote = { identity: IDENTITY.container, flags: IpcacheFlag.IPCACHE_REMOTE, tunnel: first };
    rig.maps.ipcache.set({ prefixLength: 128, address: away }, { ...PLAIN, ...remote });
    rig.place(db, { flags: EndpointFlag.ENDPOINT_SPANNED });
    rig.maps.relayed.set({ address: db.ip, port: 80, protocol: TCP }, flags);
  };
  const inTunnel = (packet: Packet, source: string): Packet =>
    new Packet()
      .ethernet({ source: MAC, destination: uplink.mac })
      .ip({ source, destination: uplink.ip })
      .udp({ sourcePort: 50000, destinationPort: 8472, checksum: 0 })
      .payload(Buffer.concat([Buffer.from([8, 0, 0, 0, 0, 0, IDENTITY.relay, 0]), packet.bytes()]));
  const syn = packetTo(db, world.ip).tcp({ sourcePort: 40000, destinationPort: 80, sequence: 99 });
  const ack = syn.tcp({ flags: 'A', sequence: 100, acknowledgement: 501 });
  const data = ack.payload(Buffer.from('data'));
  const reply = packetFrom(db, world.ip).tcp({
    sourcePort: 80,
    destinationPort: 40000,
    acknowledgement: 100,
  });
  const answer = reply.tcp({ flags: 'A', sequence: 501 });
  const translated = { ...forwarded(db), priority: StackTag.STACK_PUBLISHED };
  /** Sends a packet of the client through a relay, or else through netfilter of this host. */
  const send = (rig: Rig, packet: Packet, relay?: string): void =>
    relay === undefined ? pass(rig, translated, packet) : pass(rig, arriving, inTunnel(packet, relay));
  const connect = (rig: Rig, relay?: string, flags?: number): void => {
    cluster(rig, flags);
    send(rig, syn, relay);
    pass(rig, leaving(db), reply.tcp({ flags: 'SA', sequence: 500 }));
    send(rig, ack, relay);
  };
  const relayOf = (rig: Rig): string[] =>
    [...rig.maps.ct.entries()].map(([, { isRelayed, node }]) => (isRelayed ? node : 'none'));
  const mappedPort = (rig: Rig): number => {
    const [{ lowPort, highPort }] = [...rig.maps.ct.entries()].find(
      ([, { clientPort }]) => clientPort !== 0,
    )!;
    return lowPort === 80 ? highPort : lowPort;
  };
  const bySecond = (
    name: string,
    packet: Packet,
    verdict: Case['verdict'],
    more: Partial<Case> = {},
  ): Case => ({
    name,
    where: arriving,
    given: (rig) => connect(rig, first),
    packet: inTunnel(packet, second),
    verdict,
    counted: packet.bytes().length,
    becomes: verdict === 'redirect' ? packet : packet.ethernet({ source: MAC, destination: uplink.mac }),
    ...more,
  });
  const stays = { check: (rig: Rig) => assert.deepEqual(relayOf(rig), [first]) };
  const moves = { check: (rig: Rig) => assert.deepEqual(relayOf(rig), [second]) };

  const moving: Case[] = [
    bySecond('a connection moves to the relay of its next segment', data, 'redirect', moves),
    bySecond('a keep-alive probe moves a connection', ack.tcp({ sequence: 99 }), 'redirect', moves),
    bySecond('a bare acknowledgement moves a connection, and is dropped', ack, 'DROP_MOVED', moves),
    bySecond('acknowledgements pass once the server has used the new way', ack, 'redirect', {
      given: (rig) => {
        connect(rig, first);
        send(rig, data, second);
        pass(rig, leaving(db), answer);
      },
    }),
    {
      ...bySecond('a SYN does not move an open connection, and opens another one', syn, 'redirect'),
      becomes: (rig) => syn.tcp({ sourcePort: mappedPort(rig) }),
      check: (rig) => assert.deepEqual(relayOf(rig).toSorted(), [first, second]),
    },
    {
      ...bySecond('a connection with another source port moves too', data, 'redirect'),
      given: (rig) => {
        connect(rig, second);
        send(rig, syn, first);
        pass(rig, leaving(db), reply.tcp({ flags: 'SA', sequence: 500, destinationPort: mappedPort(rig) }));
        for (const [key, { clientPort }] of [...rig.maps.ct.entries()])
          if (clientPort === 0) rig.maps.ct.delete(key);
      },
      becomes: (rig) => data.tcp({ sourcePort: mappedPort(rig) }),
      ...moves,
    },
    bySecond(
      'a segment far from the window moves nothing',
      data.tcp({ sequence: 2 ** 30 }),
      'DROP_PORT_CLASH',
      stays,
    ),
    bySecond('a connection to a backend without a floating address does not move', data, 'DROP_PORT_CLASH', {
      given: (rig) => connect(rig, first, RelayedFlag.RELAYED_PUBLISHED),
      ...stays,
    }),
    bySecond('a connection that policy denies now stays denied after a move', data, 'DROP_POLICY', {
      given: (rig) => {
        connect(rig, first);
        rig.policy(
          selecting(db.identity, 'ingress', [{ peer: IDENTITY.host, protocol: TCP, port: 80 }]),
          rig.generation + 1,
        );
      },
    }),
    {
      name: 'replies go to the stack after a move from a relay to this host',
      where: leaving(db),
      given: (rig) => {
        connect(rig, first);
        send(rig, data);
      },
      packet: answer,
      verdict: 'stack',
    },
    {
      name: 'replies leave the fast path after a move from this host to a relay',
      where: leaving(db),
      given: (rig) => {
        connect(rig);
        send(rig, data, second);
      },
      packet: answer,
      verdict: 'redirect',
      ...moves,
    },
  ];
  runCases([...ports, ...moving], family);
}
