/**
 * Whole conversations on each kind of connection. The fast path must give the results of the slow path, and must be taken
 * exactly where it is promised.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigFlag, NodeFlag, RelayedFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Cast, Role } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import {
  arriving,
  describeEvent,
  entering,
  forwarded,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  translated,
} from './case.ts';
import type { Step, Where } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY } from './cluster.ts';
import { readDatagram } from './datagram.ts';
import { hopMac } from './next-hop.ts';
import { selecting } from './policy-entries.ts';
import { sentByProxy } from './proxy-frame.ts';
import { publicationOf, TCP } from './published.ts';
import { sharedRig } from './rig.ts';
import { onePort } from './translation.ts';
import { METADATA, titleOn } from './way.ts';
import type { Way } from './way.ts';

const UDP = 17;
const SHOT = 2;
const DATA = 'data that fills the headers of the fast path';
const rig = sharedRig();

/** Where the packets of one end reach the programs, and their Ethernet header. */
type End = readonly [Where, Packet];

interface Kind {
  name: string;
  client: End;
  server: End;
  given?: Step;
  way?: Way;
  /** Of the server. Default: 80. */
  port?: number;
  /** The ends whose packets take the fast path with TCP, and with UDP if that differs. */
  fast: 'both' | 'client' | 'server' | 'none';
  fastUdp?: Kind['fast'];
  isOnlyTcp?: true;
}

const container = (role: Role, destination = role.gateway): End => [
  leaving(role),
  packetFrom(role, destination),
];

function serve(cast: Cast, address: string, frontend = serviceAddress(cast)): Step {
  return () =>
    [TCP, UDP].forEach((protocol) =>
      balance(rig, cast, [{ address, port: 8080 }], { address: frontend, protocol }),
    );
}

function localKinds(cast: Cast): Kind[] {
  const { web, db, client, host, uplink } = cast;
  const toDb = { client: container(web, db.ip), server: container(db) };
  const toService = container(web, serviceAddress(cast));
  const hop = (from: Role, to: Role): End => [
    leaving(from),
    packetFrom(from, to.ip).ethernet({ destination: hopMac(to.ip) }),
  ];
  const audited = inOrder(
    () => rig.policy(selecting(db.identity, 'ingress', [])),
    () => rig.setFlags(ConfigFlag.CONFIG_AUDIT),
  );
  const ofHost: End = [entering(web), packetTo(web, host.ip)];
  const service = { fast: 'both', fastUdp: 'none' } as const;
  return [
    { name: 'to another network', ...toDb, fast: 'both' },
    { name: 'within a network', client: hop(client, web), server: hop(web, client), fast: 'both' },
    { name: 'to port 53', ...toDb, port: 53, fast: 'server', fastUdp: 'none' },
    { name: 'in audit mode', ...toDb, given: audited, fast: 'none' },
    { name: 'to a service', client: toService, server: container(db), given: serve(cast, db.ip), ...service },
    {
      name: 'to a service on its network',
      client: toService,
      server: container(client),
      given: serve(cast, client.ip),
      ...service,
    },
    {
      name: 'of a backend to its own service',
      client: toService,
      server: container(web),
      given: serve(cast, web.ip),
      fast: 'none',
    },
    {
      name: 'to a backend on the host',
      client: toService,
      server: ofHost,
      given: serve(cast, host.ip),
      fast: 'none',
    },
    {
      name: 'to a published port',
      client: container(web, uplink.ip),
      server: container(db),
      given: serve(cast, db.ip, cast.unspecified),
      fast: 'none',
    },
    { name: 'to the host', client: container(web, host.ip), server: ofHost, fast: 'none' },
    { name: 'of the host', client: ofHost, server: container(web), fast: 'none' },
  ];
}

function worldKinds(cast: Cast): Kind[] {
  const { web, world } = cast;
  const inside = packetTo(web, world.ip);
  const outside: End = [arriving, publicationOf(cast).toUplink(world.ip)];
  const [toWorld, toService] = [container(web, world.ip), container(web, serviceAddress(cast))];
  const direct = { way: 'direct', fast: 'none' } as const;
  return [
    { name: 'to the world', client: toWorld, server: [forwarded(web), inside], fast: 'both' },
    { name: 'to the world', client: toWorld, server: outside, ...direct },
    { name: 'of the world', client: [translated(web), inside], server: container(web), fast: 'both' },
    {
      name: 'of the world',
      client: outside,
      server: container(web),
      given: serve(cast, web.ip, cast.unspecified),
      ...direct,
    },
    {
      name: 'to a backend outside',
      client: toService,
      server: [forwarded(web), inside],
      given: serve(cast, world.ip),
      fast: 'none',
    },
    {
      name: 'to a backend outside',
      client: toService,
      server: outside,
      given: serve(cast, world.ip),
      ...direct,
    },
  ];
}

function clusterKinds(cast: Cast): Kind[] {
  const { web, webBack, db, world } = cast;
  const { other, away, macs, join, fromAway } = clusterOf(cast, cast);
  const ofAway: End = [arriving, packetTo(web, away).ethernet(macs)];
  const native = join({ flags: NodeFlag.NODE_NATIVE });
  const routed = join({ ifindex: 0 });
  const relayed = (): void =>
    [TCP, UDP].forEach((protocol) =>
      rig.maps.relayed.set({ address: db.ip, port: 80, protocol }, RelayedFlag.RELAYED_PUBLISHED),
    );
  return [
    { name: 'to another host', client: container(web, away), server: ofAway, given: native, fast: 'both' },
    {
      name: 'to another network of another host',
      client: container(webBack, away),
      server: ofAway,
      given: native,
      fast: 'both',
    },
    { name: 'of another host', client: ofAway, server: container(web), given: native, fast: 'both' },
    {
      name: 'through the VXLAN device',
      client: container(web, away),
      server: [fromAway, ofAway[1]],
      given: routed,
      fast: 'client',
    },
    {
      name: 'to a backend on another host',
      client: container(web, serviceAddress(cast)),
      server: ofAway,
      given: inOrder(native, serve(cast, away)),
      fast: 'none',
    },
    {
      name: 'of a relayed client',
      client: [fromVxlan(other, IDENTITY.relay), packetTo(db, world.ip)],
      server: container(db),
      given: inOrder(routed, relayed),
      fast: 'none',
    },
  ];
}

function proxyKinds(cast: Cast): Kind[] {
  const { web, db, world } = cast;
  const proxy = (source: string, destination: string): End => [
    { program: 'from_l7', device: 'bridge' },
    sentByProxy(new Packet().ip({ source, destination })),
  ];
  const rules = (): void => {
    const key = {
      prefixLength: 128,
      generation: rig.generation,
      subject: web.identity,
      peer: 0,
      direction: 2,
      protocol: TCP,
    };
    for (const port of [80, 8080]) rig.maps.request.set({ ...key, port }, { far: 1, near: 1, group: 0 });
    rig.maps.slot.set({ egress: 1, ingress: 0, egressAudited: 0, ingressAudited: 0 }, 1);
    rig.configure({ proxy: rig.ifindex('bridge') });
  };
  const common = { given: rules, isOnlyTcp: true } as const;
  const server = proxy(db.ip, web.ip);
  return [
    {
      name: 'to the proxy in place of a container',
      client: container(web, db.ip),
      server,
      ...common,
      fast: 'both',
    },
    {
      name: 'to the proxy in place of the world',
      client: container(web, world.ip),
      server,
      ...common,
      fast: 'both',
    },
    {
      name: 'to the proxy in place of a service',
      client: container(web, serviceAddress(cast)),
      server,
      ...common,
      given: inOrder(rules, serve(cast, db.ip)),
      fast: 'none',
    },
    {
      name: 'of the proxy to a container',
      client: proxy(web.ip, db.ip),
      server: container(db),
      ...common,
      fast: 'both',
    },
    {
      name: 'of the proxy to the world',
      client: proxy(web.ip, world.ip),
      server: [forwarded(web), packetTo(web, world.ip)],
      ...common,
      fast: 'none',
    },
  ];
}

/** Returns everything that a packet causes, apart from changes of its entry. */
function effectsOf([where, packet]: End) {
  const counted = (): bigint[] => [1, 2].map((direction) => rig.metric(0, direction).bytes);
  const before = counted();
  const { action, bytes, events, tunnel } = rig.send(where.program, where.device, packet.bytes(), {
    metadata: {},
    ...where,
  });
  const reported = events.map((event) => [
    describeEvent(event),
    event.sourceIdentity,
    event.destinationEndpoint,
    event.service,
  ]);
  return { action, bytes, reported, tunnel, counted: counted().map((now, at) => now - before[at]!) };
}

/** Opens a connection, and sends data both ways. Returns the effects, and a further packet of each end. */
function converse(kind: Kind, isTcp: boolean, beforeEach: () => void) {
  rig.reset(kind.way);
  inOrder(onePort, kind.given ?? onePort)(rig);
  const layer = (packet: Packet, sourcePort: number, destinationPort: number): Packet =>
    isTcp
      ? packet.tcp({ sourcePort, destinationPort })
      : packet.udp({ sourcePort, destinationPort }).payload(DATA);
  const flagged = ([where, packet]: End, flags: string): End => [
    where,
    isTcp ? packet.tcp({ flags }).payload(flags === 'PA' ? DATA : '') : packet,
  ];
  const opening: End = [kind.client[0], layer(kind.client[1], 40000, kind.port ?? 80)];
  const effects = [effectsOf(opening)];
  const { from, to } = readDatagram(effects[0]!.bytes)!;
  const reply: End = [
    kind.server[0],
    layer(kind.server[1].ip({ source: to.ip, destination: from.ip }), to.port, from.port),
  ];
  const [client, server] = [flagged(opening, 'PA'), flagged(reply, 'PA')];
  const send = (...packets: End[]): void =>
    packets.forEach((packet) => effects.push((beforeEach(), effectsOf(packet))));
  send(flagged(reply, 'SA'), flagged(opening, 'A'), client, server, client, server);
  return {
    effects,
    client,
    server,
    close: () => send(flagged(opening, 'FA'), flagged(reply, 'FA'), flagged(opening, 'A')),
  };
}

/**
 * Whether the packets of an end pass while the maps have no endpoints, which only the fast path does not notice. It ends
 * whenever a coarse clock advances, so there are several attempts.
 */
function isFast(kind: Kind, isTcp: boolean, end: 'client' | 'server', attempts: number): boolean {
  return Array.from({ length: attempts }).some(() => {
    const packet = converse(kind, isTcp, () => {})[end];
    for (const { map } of [rig.maps.device, rig.maps.endpoint])
      for (const key of [...map.keys()]) map.delete(key);
    const { action, counted } = effectsOf(packet);
    return action !== SHOT && counted.some((bytes) => bytes > 0n);
  });
}

for (const cast of CASTS)
  for (const kind of [localKinds, worldKinds, clusterKinds, proxyKinds].flatMap((kinds) => kinds(cast)))
    for (const isTcp of kind.isOnlyTcp ? [true] : [true, false]) {
      const title = (text: string): string =>
        titleOn(kind.way ?? 'stack', `${cast.family}: ${isTcp ? 'TCP' : 'UDP'} ${kind.name} ${text}`);
      const fast = (isTcp ? undefined : kind.fastUdp) ?? kind.fast;

      test(title('has the same effects on both paths'), METADATA, () => {
        const newEpoch = (): void => void rig.maps.endpoint.delete('::');
        const [usual, slow] = [() => {}, newEpoch].map((beforeEach) => {
          const { effects, close } = converse(kind, isTcp, beforeEach);
          close();
          return effects;
        });
        assert.deepEqual(usual, slow);
        assert.ok(
          slow!.every(({ action, counted }) => action !== SHOT && counted.some((bytes) => bytes > 0n)),
          'every packet passes',
        );
      });

      test(
        title(
          `takes the fast path for ${fast === 'client' || fast === 'server' ? `the ${fast}` : `${fast} of its ends`}`,
        ),
        METADATA,
        () => {
          for (const end of ['client', 'server'] as const) {
            const isPromised = fast === 'both' || fast === end;
            assert.equal(isFast(kind, isTcp, end, isPromised ? 100 : 1), isPromised, end);
          }
        },
      );
    }
