/** Tests routes via a neighbour and further source addresses. `web` is the router, `client` is on its network. */
import { parseCidr } from '../../base/core/index.ts';
import { EndpointFlag, IpcacheFlag } from '../../bpf/index.ts';
import { Claims } from '../../network/datapath/index.ts';
import { CASTS, ROLES } from '../support/cast.ts';
import type { Role } from '../support/cast.ts';
import { macBytes, Packet } from '../support/packet.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { hopMac } from './next-hop.ts';
import { PEER_ANY, PEER_NETWORK, PEER_WORLD, selecting } from './policy-entries.ts';
import type { Entry } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const PEER_DNS = 0xffff_fffe;
const DATA = 'a datagram of some length';

function claim(rig: Rig, prefix: string, isVirtual: boolean, ...roles: Role[]): void {
  const claims = new Claims(rig.maps.claim);
  for (const { name } of roles) claims.set(name, rig.ifindex(name), [{ cidr: parseCidr(prefix), isVirtual }]);
  claims.commit();
}

function via(from: Role, next: string, destination: string): Packet {
  return packetFrom(from, destination).ethernet({ destination: hopMac(next) });
}

/** A frame for a neighbour is readdressed to the gateway before it is dropped. */
function dropped(name: string, packet: Packet, verdict: Case['verdict'], given?: Case['given']): Case {
  const from = ROLES.find(({ mac }) => macBytes(mac).equals(packet.bytes().subarray(6, 12)))!;
  const becomes = packet.ethernet({ destination: from.gatewayMac });
  return { name, where: leaving(from), packet, verdict, becomes, ...(given && { given }) };
}

function reaches(name: string, [from, to]: [Role, Role], packet: Packet, given?: Case['given']): Case {
  const becomes = delivered(packet, to, 64);
  return { name, where: leaving(from), packet, verdict: 'redirect', becomes, ...(given && { given }) };
}

for (const { family, client, everyone, host, partner, stranger, unused, web, world } of CASTS) {
  const routed = via(client, web.ip, partner.ip).udp({ sourcePort: 40_000, destinationPort: 80 });
  const answer = via(web, client.ip, client.ip)
    .ip({ source: partner.ip })
    .udp({ sourcePort: 80, destinationPort: 40_000 });
  const direct = via(client, web.ip, web.ip).udp();
  const claimAll = (rig: Rig): void => claim(rig, everyone, false, web);
  const egress =
    (...entries: Omit<Entry, 'subject' | 'direction'>[]) =>
    (rig: Rig) =>
      rig.policy(selecting(client.identity, 'egress', entries));
  const both = [{ peer: PEER_NETWORK }, { peer: PEER_WORLD }];
  // shorter datagrams never take the fast path
  const [question, reply] = [routed.payload(DATA), answer.payload(DATA)];
  const proxied = (rig: Rig): void => {
    const key = { prefixLength: 128, generation: rig.generation, subject: client.identity };
    for (const [peer, set] of [
      [PEER_ANY, 0],
      [partner.identity, 1],
    ] as const)
      rig.maps.request.set(
        { ...key, peer, direction: 2, protocol: 6, port: 80 },
        { far: set, near: set, group: 0 },
      );
  };

  runCases(
    [
      reaches('delivers a frame with the MAC that its destination was resolved to', [client, web], direct),
      reaches('delivers such a frame of an open connection', [client, web], direct, (rig) => {
        pass(rig, leaving(client), direct);
        pass(rig, leaving(client), direct);
      }),
      reaches('delivers a packet to the neighbour via which it is routed', [client, web], routed),
      reaches(
        'follows a new route although the connection has left by the uplink',
        [client, web],
        routed,
        (rig) => pass(rig, leaving(client), routed.ethernet({ destination: client.gatewayMac })),
      ),
      ...Object.entries({
        'an unused address': unused.ip,
        'a container of another network': stranger.ip,
      }).map(([what, next]) =>
        dropped(
          `drops a packet that is routed via ${what}`,
          via(client, next, world.ip).udp(),
          'DROP_NO_NEIGHBOUR',
        ),
      ),
      dropped(
        'drops a packet for another container via a neighbour',
        via(client, web.ip, stranger.ip).udp(),
        'DROP_NOT_ROUTABLE',
      ),
      dropped(
        'egress rules have to allow the address behind the neighbour',
        routed,
        'DROP_POLICY',
        egress({ peer: PEER_NETWORK }),
      ),
      dropped(
        'egress rules have to allow the neighbour',
        routed,
        'DROP_POLICY',
        egress({ peer: PEER_WORLD }),
      ),
      dropped(
        'a deny rule for the address applies behind the neighbour',
        routed,
        'DROP_POLICY_DENY',
        egress(...both, { peer: partner.identity, verdict: 'deny' }),
      ),
      dropped('ingress rules of the neighbour apply', routed, 'DROP_POLICY', (rig) =>
        rig.policy(selecting(web.identity, 'ingress', [])),
      ),
      dropped(
        'DNS rules are not bypassed through a neighbour',
        routed.udp({ destinationPort: 53 }),
        'DROP_NOT_ROUTABLE',
        egress(...both, { peer: PEER_DNS }),
      ),
      dropped('drops the reply of a router without the label', answer, 'DROP_SOURCE_NOT_NAMED', (rig) =>
        pass(rig, leaving(client), routed),
      ),
      reaches(
        'delivers the reply of a router with the label, also without ingress',
        [web, client],
        answer,
        (rig) => {
          claimAll(rig);
          rig.policy(selecting(client.identity, 'ingress', []));
          pass(rig, leaving(client), routed);
        },
      ),
      reaches('policy sees a further address as its container', [web, client], answer, (rig) => {
        claimAll(rig);
        rig.policy(selecting(client.identity, 'ingress', [{ peer: web.identity }]));
      }),
      dropped('a further address does not match CIDR rules of the receiver', answer, 'DROP_POLICY', (rig) => {
        claimAll(rig);
        rig.policy(selecting(client.identity, 'ingress', [{ peer: partner.identity }]));
      }),
      dropped(
        'a further address does not leave by the uplink',
        packetFrom(web, world.ip).ip({ source: partner.ip }).udp(),
        'DROP_NO_NEIGHBOUR',
        claimAll,
      ),
      ...Object.entries({
        container: stranger.ip,
        host: host.ip,
        gateway: web.gateway,
        'future container': unused.ip,
      }).map(([whose, source]) =>
        dropped(
          `no label allows the address of a ${whose}`,
          answer.ip({ source }),
          'DROP_INVALID_SOURCE_IP',
          claimAll,
        ),
      ),
      dropped(
        'drops a packet that is routed via a container of another host',
        via(client, unused.ip, world.ip).udp(),
        'DROP_NO_NEIGHBOUR',
        (rig) => {
          claim(rig, unused.ip, true, web);
          rig.prefix(unused.ip, web.identity, IpcacheFlag.IPCACHE_REMOTE);
        },
      ),
      dropped(
        'rules on requests are not bypassed through a neighbour',
        routed.tcp({ destinationPort: 80 }),
        'DROP_NOT_ROUTABLE',
        proxied,
      ),
      dropped(
        'rules on requests are not bypassed by the segments after a dropped SYN',
        routed.ethernet({ destination: client.gatewayMac }).tcp({ destinationPort: 80, flags: 'A' }),
        'DROP_NO_REQUEST_PROXY',
        (rig) => {
          proxied(rig);
          rig.send('from_container', client.name, routed.tcp({ destinationPort: 80 }).bytes());
        },
      ),
      dropped(
        'drops the SYN-ACK of a router without the label',
        answer.tcp({ sourcePort: 80, destinationPort: 40_000, flags: 'SA' }),
        'DROP_SOURCE_NOT_NAMED',
        (rig) => pass(rig, leaving(client), routed.tcp({ sourcePort: 40_000, destinationPort: 80 })),
      ),
      dropped(
        'drops a reply on an open connection when the router has lost its claim',
        reply,
        'DROP_SOURCE_NOT_NAMED',
        (rig) => {
          claimAll(rig);
          pass(rig, leaving(client), question);
          pass(rig, leaving(web), reply);
          claim(rig, everyone, false);
          pass(rig, leaving(client), question);
        },
      ),
      {
        name: 'an open connection through a neighbour ends with its route',
        where: leaving(client),
        given: (rig) => {
          rig.place(client, { flags: EndpointFlag.ENDPOINT_NO_WORLD });
          pass(rig, leaving(client), question);
        },
        packet: question.ethernet({ destination: client.gatewayMac }),
        verdict: 'DROP_INTERNAL_NETWORK',
      },
    ],
    family,
  );
}

const { client, stranger, unused, web } = CASTS[0];
const toVirtual = via(client, unused.ip, unused.ip).udp({ destinationPort: 80 });

/** Puts `stranger` on the network of `web`. Both claim the address, and these announce it one after the other. */
function announced(rig: Rig, ...roles: Role[]): void {
  rig.place(stranger, { network: web.network, groups: [web.network] });
  claim(rig, unused.ip, true, web, stranger);
  for (const role of roles) announce(rig, role);
}

function announcement({ mac }: Role): Packet {
  const frame = new Packet().ethernet({ source: mac, destination: 'ff:ff:ff:ff:ff:ff' });
  return frame.arp({ senderMac: mac, senderIp: unused.ip, targetIp: unused.ip });
}

function announce(rig: Rig, role: Role): void {
  rig.send('from_container', role.name, announcement(role).bytes());
}

runCases([
  {
    name: 'the announcement of a virtual address does not reach the host',
    where: leaving(web),
    given: (rig) => announced(rig),
    packet: announcement(web),
    verdict: 'discarded',
  },
  reaches('the oldest container holds an unannounced virtual address', [client, web], toVirtual, (rig) =>
    announced(rig),
  ),
  reaches('a virtual address moves with its announcement', [client, stranger], toVirtual, (rig) =>
    announced(rig, web, stranger),
  ),
  reaches(
    'an open connection moves with its virtual address',
    [client, stranger],
    toVirtual.payload(DATA),
    (rig) => {
      announced(rig, web);
      pass(rig, leaving(client), toVirtual.payload(DATA));
      announce(rig, stranger);
    },
  ),
  reaches(
    'a container without the label cannot take a virtual address',
    [client, stranger],
    toVirtual,
    (rig) => announced(rig, stranger, client),
  ),
  reaches('a virtual address returns when its holder has left', [client, web], toVirtual, (rig) => {
    announced(rig, stranger);
    claim(rig, unused.ip, true, web);
  }),
  reaches(
    'a virtual address can be a next hop',
    [client, stranger],
    via(client, unused.ip, CASTS[0].world.ip).udp(),
    (rig) => announced(rig, stranger),
  ),
]);
