/** Packets of other hosts: which of them the programs take from the uplink, and what the VXLAN device delivers. */
import assert from 'node:assert/strict';
import { EndpointFlag, IpcacheFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { arriving, caseOf, inOrder, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case, Step, Where } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, requireEncryption, setAddress } from './cluster.ts';
import { entryHas } from './connection.ts';
import type { Rig } from './rig.ts';

/** WIREGUARD_ADMITTED in wireguard.h. */
const ADMITTED = 0x7765_6972;
const ETHERNET = 14;
/** Has the first half of the prefix of other clusters' hosts. */
const LIKE_MESH = 'fd77:6569::1';

for (const cast of CASTS) {
  const { family, web, client, host, world, partner, bridge, headerSize, icmp } = cast;
  const is4 = family === 'IPv4';
  const { other, away, macs, join, fromAway, inTunnel } = clusterOf(cast, cast);
  const mixed = clusterOf(cast, CASTS[is4 ? 1 : 0]);
  const after = (...steps: Step[]) => ({ given: inOrder(join(), ...steps) });
  const syn = packetTo(web, away).tcp();
  const datagram = syn.udp({ destinationPort: 9 }).payload(Buffer.alloc(56));
  const wrapped = inTunnel(syn, IDENTITY.away);
  const VXLAN = ETHERNET + headerSize + 8;
  const patched = (offset: number, value: number): Buffer => wrapped.bytes().fill(value, offset, offset + 1);
  const left = (what: string, frame: Packet | Buffer, more = after(), where: Where = arriving): Case =>
    caseOf(`leaves a packet of the tunnel ${what} to the host`, [where, frame], 'untouched', more);

  const onUplink = [
    caseOf('takes a packet of the tunnel from the uplink', [arriving, wrapped], syn, {
      ...after(),
      counted: syn.bytes().length,
    }),
    caseOf(
      'takes a packet of the other family from the tunnel',
      [arriving, mixed.inTunnel(syn, IDENTITY.away)],
      syn,
      {
        given: mixed.join(),
        counted: syn.bytes().length,
        since: ['6.3', 'removing headers of another family'],
      },
    ),
    caseOf(
      'a host whose address only begins like that of another cluster belongs to this one',
      [fromVxlan(LIKE_MESH, IDENTITY.away), syn],
      syn,
      after((rig) => setAddress(rig, LIKE_MESH, { identity: IDENTITY.node, tunnel: other })),
    ),
    caseOf('the VXLAN device gives a frame for another MAC address to its receiver', [fromAway, syn], syn, {
      ...after(),
      check: (_, { isForReceiver }) => assert.ok(isForReceiver),
    }),
    left('with other flags', patched(VXLAN, 0x0c)),
    left('with another port', wrapped.udp({ destinationPort: 4789 })),
    left('with another protocol than UDP', wrapped.ip({ protocol: 136 })),
    left('with another protocol than IP in its frame', wrapped.ethernet({ type: 0x88b5 })),
    left('with another protocol than IP inside', inTunnel(syn.ethernet({ type: 0x88b5 }), IDENTITY.away)),
    left('with a congestion mark', patched(ETHERNET + 1, is4 ? 0x03 : 0x30)),
    left('without an identity', inTunnel(syn, 0)),
    left('for the host itself', inTunnel(syn.ip({ destination: host.ip }), IDENTITY.away)),
    left('for another MAC address', wrapped.ethernet({ destination: '02:88:00:00:00:03' })),
    left('on another device than that of its sender', wrapped, after(join({ ifindex: 9999 }))),
    left('for another address than this host’s end', wrapped, after(join({ ownAddress: bridge.ip }))),
    left('while encryption is required', wrapped, after(requireEncryption)),
    left(
      'while there is no cluster',
      wrapped,
      after((rig) => rig.configure({ overlay: 0 })),
    ),
    left('with a VLAN tag', wrapped, after(), { ...arriving, metadata: { vlan: 5 } }),
    left('with several datagrams', inTunnel(datagram, IDENTITY.away), after(), {
      ...arriving,
      segmentSize: 28,
    }),
    ...(is4
      ? [left('with IP options', patched(ETHERNET, 0x46)), left('in fragments', patched(ETHERNET + 6, 0x20))]
      : []),
    caseOf(
      'leaves a packet of the world for a container’s address to the host',
      [arriving, syn.ethernet(macs).ip({ source: world.ip })],
      'untouched',
      after(),
    ),
  ];

  const request = packetFrom(web, away).udp({ destinationPort: 9 });
  const error = syn.icmp({ type: icmp.unreachable });
  const toHost = datagram.ip({ destination: host.ip });
  const toService = packetFrom(web, serviceAddress(cast)).tcp();
  const answer = syn.tcp({ sourcePort: 8080, destinationPort: 40000, flags: 'SA' });
  const addressOf = (tunnel: string) => (rig: Rig) =>
    setAddress(rig, partner.ip, { identity: IDENTITY.node, tunnel });
  const fromPartner = fromVxlan(partner.ip, IDENTITY.away);
  const admitted: Where = { program: 'from_overlay', device: 'bridge', mark: ADMITTED };

  const onDevice = [
    caseOf('the VXLAN device delivers a packet of a container', [fromAway, syn], syn, {
      ...after(),
      event: { sourceIdentity: IDENTITY.away },
      check: entryHas({ node: other }),
    }),
    caseOf(
      'the VXLAN device accepts another address of the container’s host',
      [fromPartner, syn],
      syn,
      after(addressOf(other)),
    ),
    caseOf(
      'the VXLAN device drops a packet of a third host',
      [fromPartner, syn],
      'DROP_FOREIGN_SENDER',
      after(addressOf(partner.ip)),
    ),
    caseOf(
      'the VXLAN device drops a packet of the world',
      [fromPartner, syn],
      'DROP_FOREIGN_SENDER',
      after(),
    ),
    caseOf(
      'the VXLAN device drops a packet that a container of the host has wrapped',
      [fromVxlan(away, IDENTITY.away), syn],
      'DROP_FOREIGN_SENDER',
      after(),
    ),
    caseOf(
      'the VXLAN device drops a malformed packet',
      [fromAway, syn.tcp({ headerLength: 16 })],
      'DROP_CT_INVALID_HEADER',
      after(),
    ),
    caseOf(
      'the VXLAN device reports the source of a packet in the clear',
      [fromAway, syn],
      'DROP_UNENCRYPTED',
      { ...after(requireEncryption), event: { source: away, destination: web.ip } },
    ),
    caseOf(
      'drops a packet of another host with an address that a container of this host has now',
      [fromAway, syn.ip({ source: client.ip })],
      'DROP_FOREIGN_SENDER',
      after((rig) =>
        setAddress(rig, client.ip, {
          identity: IDENTITY.away,
          flags: IpcacheFlag.IPCACHE_REMOTE,
          tunnel: other,
        }),
      ),
    ),
    caseOf(
      'delivers an error of a container of another host',
      [fromAway, error.quoting(request)],
      error.quoting(request),
      after([leaving(web), request]),
    ),
    caseOf(
      'drops an error of another host about a packet to the world',
      [fromAway, error.quoting(request.ip({ destination: world.ip }))],
      'DROP_FOREIGN_SENDER',
      after([leaving(web), request.ip({ destination: world.ip })]),
    ),
    caseOf(
      'delivers later fragments of another host',
      [fromAway, datagram.fragment(32, 32)],
      datagram.fragment(32, 32),
      after([fromAway, datagram.fragment(0, 32)]),
    ),
    caseOf('the host gets the packets of a container of another host', [fromAway, toHost], 'stack', after()),
    caseOf(
      'the host gets later fragments of a container of another host',
      [fromAway, toHost.fragment(32, 32)],
      'stack',
      after([fromAway, toHost.fragment(0, 32)]),
    ),
    caseOf(
      'a datagram of another host stores the address that its client uses',
      [fromAway, datagram],
      datagram,
      {
        ...after((rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_MULTIHOMED })),
        check: (rig) => assert.equal([...rig.map('weir_multihome').keys()].length, 1),
      },
    ),
    caseOf(
      'the reply of a backend on another host comes from the service, and stores the choice',
      [fromAway, answer],
      answer.ip({ source: serviceAddress(cast) }).tcp({ sourcePort: 80 }),
      {
        ...after(
          (rig) => balance(rig, cast, [{ address: away, port: 8080 }], { far: 1 }),
          [leaving(web), toService],
        ),
        check: (rig) =>
          assert.deepEqual(
            [...rig.maps.balance.entries()].map(([, { address }]) => address),
            [away],
          ),
      },
    ),
    caseOf(
      'the host gets what WireGuard has admitted for it, without the mark',
      [admitted, toHost],
      'untouched',
      { ...after(requireEncryption), check: (_rig, { mark }) => assert.equal(mark, 0) },
    ),
    caseOf(
      'the mark of WireGuard admits no packet from the network',
      [{ ...fromAway, mark: ADMITTED }, toHost],
      'DROP_UNENCRYPTED',
      after(requireEncryption),
    ),
  ];
  runCases([...onUplink, ...onDevice], family);
}
