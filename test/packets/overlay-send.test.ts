/** Packets of containers and of the host to other hosts: their way, their size and their TTL. */
import { NodeFlag, TraceLevel } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { caseOf, forwarded, inOrder, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case, Step } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, KEYS, toVxlan, TUNNEL_PORT, withMss } from './cluster.ts';
import { allowingAll } from './policy-entries.ts';
import { inWireguard } from './real-arrivals.ts';
import type { Rig } from './rig.ts';
import { icmpError } from './unreachable.ts';

const WIREGUARD_PORT = 8473;
/** An MTU that is too small for IPv6. */
const SMALL = 1200;
const allowAll = (rig: Rig): void => rig.policy(allowingAll());
const after = (...steps: Step[]) => ({ given: inOrder(...steps) });
const encrypted = (packet: Packet, identity: number): Buffer =>
  inWireguard(packet.bytes(), { ...KEYS, identity });

for (const cast of CASTS) {
  const { family, web, webBack, client, host, world, headerSize } = cast;
  const is4 = family === 'IPv4';
  const { other, away, join, joinEncrypted, fromAway } = clusterOf(cast, cast);
  const [over4, over6] = [clusterOf(cast, CASTS[0]), clusterOf(cast, CASTS[1])];
  const tunnel = { host: other, identity: web.identity };
  /** The other host is behind a router, so the VXLAN device sends all packets. */
  const routed = join({ ifindex: 0 });

  const syn = packetFrom(web, away).ip({ dontFragment: true }).tcp();
  const sized = (length: number): Packet =>
    syn.tcp({ flags: 'A' }).payload(Buffer.alloc(length - headerSize - 20));
  const tooBig = (name: string, packet: Packet, mtu: number, ...steps: Step[]): Case =>
    caseOf(name, [leaving(web), packet], 'DROP_FRAGMENTATION_NEEDED', {
      ...after(...steps),
      hasReply: true,
      becomes: icmpError(web, packet, { ...(is4 ? { type: 3, code: 4 } : { type: 2, code: 0 }), mtu }),
    });
  const connect = (role: Role): Step =>
    inOrder(
      [leaving(role), packetFrom(role, away).tcp()],
      [fromAway, packetTo(role, away).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' })],
      [leaving(role), packetFrom(role, away).tcp({ flags: 'A' })],
    );
  const fragmentable = packetFrom(web, away).udp({ destinationPort: 9 }).payload(Buffer.alloc(1460));
  const clamped = SMALL - headerSize - 20;
  const smallest = is4 ? SMALL : 1280;

  const sizes = [
    caseOf('the VXLAN device gets the host and the identity of a packet', [leaving(web), syn], syn, {
      ...after(routed),
      tunnel,
      events: ['verdict egress allow rule 0 L3-Only', 'trace TO_OVERLAY egress'],
    }),
    caseOf('a packet to a host without a way is left to the VXLAN device', [leaving(web), syn], syn, {
      ...after(join(), (rig) => rig.maps.node.delete(other)),
      tunnel,
    }),
    caseOf(
      'drops a packet for the VXLAN device while there is none',
      [leaving(web), syn],
      'DROP_WRITE_ERROR',
      after(routed, (rig) => rig.configure({ overlay: 0 })),
    ),
    caseOf(
      'a packet of the size of the tunnel leaves',
      [leaving(web), sized(1450)],
      sized(1450),
      after(routed),
    ),
    caseOf(
      'a packet of 1280 bytes travels in fragments of a smaller tunnel over IPv4',
      [leaving(web), sized(1280)],
      sized(1280),
      {
        ...after(over4.join({ mtu: SMALL, flags: NodeFlag.NODE_NATIVE })),
        tunnel: { ...tunnel, host: over4.other },
        events: ['verdict egress allow rule 0 L3-Only', 'trace TO_OVERLAY egress'],
      },
    ),
    caseOf(
      'a packet of 1280 bytes travels in fragments of WireGuard over IPv6',
      [leaving(web), sized(1280)],
      encrypted(sized(1280), web.identity),
      after(over6.joinEncrypted({ mtu: SMALL })),
    ),
    tooBig('a tunnel over IPv6 does not fragment', sized(1280), smallest, over6.join({ mtu: SMALL })),
    tooBig(
      'a packet of an open connection that is too large for the tunnel gets an error',
      sized(1451),
      1450,
      routed,
      connect(web),
    ),
    caseOf(
      'a SYN announces segments that fit into a tunnel with less than 1280 bytes',
      [leaving(web), withMss(syn, 1460)],
      withMss(syn, clamped),
      after(join({ ifindex: 0, mtu: SMALL })),
    ),
    caseOf(
      'a SYN keeps its segment size for a larger tunnel',
      [leaving(web), withMss(syn, 1460)],
      withMss(syn, 1460),
      after(routed),
    ),
  ];
  if (is4)
    sizes.push(
      caseOf(
        'a large packet that may be fragmented is left to the VXLAN device',
        [leaving(web), fragmentable],
        fragmentable,
        { ...after(join()), tunnel },
      ),
      tooBig(
        'a container without IPv6 learns an MTU below 1280 bytes',
        sized(1280),
        SMALL,
        join({ mtu: SMALL }),
        (rig) => rig.place(web, {}, { ip6: '::' }),
      ),
    );

  const data = (role: Role): Packet => packetFrom(role, away).tcp({ flags: 'A' }).payload('data');
  const crossing = packetFrom(webBack, away).tcp();
  const answer = (role: Role): Packet =>
    packetFrom(role, other).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const toPort = (name: string, packet: Packet): Case =>
    caseOf(name, [leaving(web), packet], 'stack', { ...after(join(), allowAll), way: 'stack' });

  const ways = [
    caseOf(
      'a packet to another network of another host loses a hop',
      [leaving(webBack), crossing],
      crossing.ip({ ttl: 63 }),
      after(routed),
    ),
    caseOf(
      'drops a packet with TTL 1 to another network of another host',
      [leaving(webBack), crossing.ip({ ttl: 1 })],
      'DROP_TTL_EXCEEDED',
      after(routed),
    ),
    caseOf('an open connection keeps its TTL on its network', [leaving(web), data(web)], data(web), {
      ...after(routed, connect(web)),
      tunnel,
    }),
    caseOf(
      'an open connection loses a hop to another network',
      [leaving(webBack), data(webBack)],
      data(webBack).ip({ ttl: 63 }),
      { ...after(routed, connect(webBack)), tunnel },
    ),
    caseOf(
      'the reply to another host uses the VXLAN device, also with native routing',
      [leaving(web), answer(web)],
      answer(web).ip({ ttl: 63 }),
      {
        ...after(join({ flags: NodeFlag.NODE_NATIVE }), allowAll, [
          fromVxlan(other, IDENTITY.node),
          packetTo(web, other).tcp(),
        ]),
        tunnel,
      },
    ),
    caseOf(
      'the reply to another host uses no tunnel on a network of this host alone',
      [leaving(client), answer(client)],
      'stack',
      {
        ...after(join(), allowAll, [forwarded(client), packetTo(client, other).tcp()]),
        way: 'stack',
      },
    ),
    toPort(
      'a container may use the tunnel’s port of the world',
      packetFrom(web, world.ip).udp({ destinationPort: TUNNEL_PORT }),
    ),
    toPort(
      'a container may use the tunnel’s port of another host with TCP',
      packetFrom(web, other).tcp({ destinationPort: TUNNEL_PORT }),
    ),
    toPort(
      'a container may use WireGuard’s port of another host without encryption',
      packetFrom(web, other).udp({ destinationPort: WIREGUARD_PORT }),
    ),
  ];

  const own = syn.ip({ source: host.ip });
  const ofHost = { ...tunnel, identity: IDENTITY.node };
  const datagram = fragmentable.ip({ source: host.ip });
  const processes = [
    caseOf(
      'a process of the host has the identity of a host in the tunnel',
      [toVxlan, withMss(own, 1460)],
      'stack',
      {
        ...after(join(), (rig) => rig.configure({ traceLevel: TraceLevel.TRACE_MAX })),
        tunnel: ofHost,
        event: { sourceIdentity: IDENTITY.host, destinationIdentity: IDENTITY.away },
      },
    ),
    caseOf(
      'a process of the host announces segments that fit into a small tunnel',
      [toVxlan, withMss(own, 1460)],
      'stack',
      { ...after(join({ mtu: SMALL })), becomes: withMss(own, clamped) },
    ),
    caseOf(
      'a process of the host uses WireGuard if the other host has a key',
      [toVxlan, own],
      encrypted(own, IDENTITY.node),
      after(joinEncrypted()),
    ),
    caseOf(
      'drops a packet for WireGuard while its device is missing',
      [toVxlan, own],
      'DROP_WRITE_ERROR',
      after(joinEncrypted(), (rig) => rig.maps.wireguard.delete(other)),
    ),
    caseOf('later fragments of the host enter the tunnel', [toVxlan, datagram.fragment(32, 32)], 'stack', {
      ...after(join(), [toVxlan, datagram.fragment(0, 32)]),
      tunnel: ofHost,
    }),
    caseOf(
      'a process of the host reaches only containers through the tunnel',
      [toVxlan, own.ip({ destination: other })],
      'DROP_STALE_OR_UNROUTABLE',
      after(join()),
    ),
    caseOf(
      'a malformed packet of the host does not enter the tunnel',
      [toVxlan, own.tcp({ headerLength: 16 })],
      'DROP_CT_INVALID_HEADER',
      after(join()),
    ),
    caseOf(
      'the VXLAN device sends a packet that has its host already',
      [{ ...toVxlan, metadata: { tunnel } }, syn],
      'untouched',
      { ...after(join()), events: [] },
    ),
  ];
  runCases([...sizes, ...ways, ...processes], family);
}
