/** Connections with the world through the host's stack. netfilter translates them, so the programs see the container's address. */
import assert from 'node:assert/strict';
import { ConfigFlag, EndpointFlag } from '../../bpf/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { CASTS } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import { forwarded, leaving, packetFrom, packetTo, pass, runCases, translated, unwanted } from './case.ts';
import type { Case, Where } from './case.ts';
import { lives } from './connection.ts';
import { PEER_WORLD, selecting } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import type { Rig } from './rig.ts';

const GRE = 47;
const ESTABLISHED_TICKS = 402_331;

type Step = [Where, Packet] | ((rig: Rig) => unknown);

/** Each step changes the maps, or sends a packet. */
const after =
  (...steps: Step[]) =>
  (rig: Rig): void => {
    for (const step of steps)
      if (typeof step === 'function') step(rig);
      else pass(rig, ...step);
  };

function sending(where: Where) {
  return (name: string, packet: Packet, verdict: Case['verdict'], ...steps: Step[]): Case => ({
    ...{ name, where, packet, verdict },
    given: after(...steps),
  });
}

function loseEntries(rig: Rig): void {
  for (const [key] of [...rig.maps.ct.entries()]) rig.maps.ct.delete(key);
}

for (const cast of CASTS) {
  const { family, web, db, host, world, partner, beyond, icmp } = cast;
  const [out, back, client] = [sending(leaving(web)), sending(unwanted(web)), sending(translated(web))];
  const [toWorld, fromWorld] = [packetFrom(web, world.ip), packetTo(web, world.ip)];
  const ports = { sourcePort: 80, destinationPort: 40000 };
  const expired = { type: icmp.timeExceeded, code: 0, id: 0, sequence: 0 };
  const long = Buffer.alloc(120);
  const [syn, synAck] = [toWorld.tcp(), fromWorld.tcp({ ...ports, flags: 'SA' })];
  const sent = (packet: Packet): Step => [leaving(web), packet];
  const [datagram, response] = [toWorld.udp({ destinationPort: 80 }), fromWorld.udp(ports)];
  const tunnel = (packet: Packet): Packet => packet.ip({ protocol: GRE }).payload('01234567');

  const exchanges: [string, Packet, Packet][] = [
    ['a TCP segment', syn, synAck],
    ['a datagram', datagram, response],
    ['an SCTP packet', toWorld.sctp({ sourcePort: 40000, destinationPort: 80 }), fromWorld.sctp(ports)],
    ['an echo request', toWorld.icmp(), fromWorld.icmp({ type: icmp.echoReply })],
    ['a GRE packet', tunnel(toWorld), tunnel(fromWorld)],
  ];
  const exchanged = exchanges.flatMap(([what, request, reply]): Case[] => {
    const error = packetTo(web, beyond).icmp(expired).quoting(request);
    const denied = (rig: Rig): void => rig.policy(selecting(web.identity, 'egress', []), 8);
    return [
      {
        ...out(`${what} to the world gets no masquerade port`, request, 'stack'),
        check: (rig) => assert.deepEqual([...rig.maps.nat.entries()], []),
      },
      back(`the reply to ${what} arrives`, reply, 'stack', sent(request)),
      back(`a router’s error about ${what} arrives`, error, 'stack', sent(request)),
      back(
        `drops an error about ${what} without an entry`,
        error,
        'DROP_NO_CONNECTION',
        sent(request),
        loseEntries,
      ),
      back(
        `drops the reply to ${what} if policy no longer allows it`,
        reply,
        'DROP_POLICY',
        sent(request),
        denied,
      ),
    ];
  });

  const open = after(sent(syn), [unwanted(web), synAck], sent(syn.tcp({ flags: 'A', acknowledgement: 2 })));
  const [question, answer] = [datagram.payload(long), response.payload(long)];
  const outward: Case[] = [
    back(
      'drops a reply from another address',
      synAck.ip({ source: partner.ip }),
      'DROP_NOT_FORWARDED',
      sent(syn),
    ),
    back('drops a reply from another port', synAck.tcp({ sourcePort: 81 }), 'DROP_NOT_FORWARDED', sent(syn)),
    back(
      'drops a SYN of the server, also if policy allows the world',
      synAck.tcp({ flags: 'S' }),
      'DROP_NOT_FORWARDED',
      sent(syn),
      (rig) => rig.policy(selecting(web.identity, 'ingress', [{ peer: PEER_WORLD }])),
    ),
    back('drops a reply to an endpoint without identity', synAck, 'DROP_INVALID_IDENTITY', sent(syn), (rig) =>
      rig.place(web, { identity: 0 }),
    ),
    {
      ...back(
        'a forged reset does not end a connection',
        synAck.tcp({ flags: 'R', sequence: 1 << 30 }),
        'stack',
        open,
      ),
      check: (rig) => lives(rig, ESTABLISHED_TICKS),
    },
    out('a later fragment leaves', question.fragment(64, 64), 'stack', sent(question.fragment(0, 64))),
    back('a later fragment of a reply arrives', answer.fragment(64, 64), 'stack', sent(datagram), [
      unwanted(web),
      answer.fragment(0, 64),
    ]),
    out('drops GRE if the host has such a tunnel', tunnel(toWorld), 'DROP_TUNNEL_IN_USE', (rig) =>
      rig.maps.hostTunnel.set(GRE, 1),
    ),
    out('drops GRE to another host of the cluster', tunnel(toWorld), 'DROP_FOREIGN_SENDER', (rig) => {
      rig.prefix(world.ip, RESERVED['remote-node']);
      rig.setFlags(ConfigFlag.CONFIG_AUDIT);
    }),
    sending(forwarded(web))(
      'denies a connection to a routed container by default',
      fromWorld.tcp(),
      'DROP_POLICY',
      (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED }),
    ),
  ];

  const service = serviceAddress(cast);
  const toService = syn.ip({ destination: service });
  const balanced = (rig: Rig): void => balance(rig, cast, [{ address: world.ip, port: 80 }]);
  const services: Case[] = [
    { ...out('a service leads to its backend outside', toService, 'stack', balanced), becomes: syn },
    {
      ...back(
        'the reply of a backend outside comes from the service',
        synAck,
        'stack',
        balanced,
        sent(toService),
      ),
      becomes: synAck.ip({ source: service }),
    },
  ];

  const { callInside: call, reply } = publicationOf(cast);
  const called: Step = [translated(web), call];
  const query = fromWorld.udp({ sourcePort: 5000, destinationPort: 53 }).payload(long);
  const published: Case[] = [
    client('a datagram reaches a published port', query, 'stack'),
    client('a later fragment reaches a published port', query.fragment(64, 64), 'stack', [
      translated(web),
      query.fragment(0, 64),
    ]),
    client(
      'a router’s error about a reply reaches a published port',
      packetTo(web, beyond).icmp(expired).quoting(reply),
      'stack',
      called,
      sent(reply),
    ),
    out(
      'an error of a published port leaves',
      toWorld.icmp({ ...expired, type: icmp.unreachable, code: 3 }).quoting(call),
      'stack',
      called,
    ),
    client(
      'drops a client with the address of a container',
      call.ip({ source: db.ip }),
      'DROP_INVALID_SOURCE_IP',
    ),
    back(
      'drops a forwarded packet with the address of the host',
      call.ip({ source: host.ip }),
      'DROP_HOST_MASQUERADED',
    ),
  ];
  runCases([...exchanged, ...outward, ...services, ...published], family, 'stack');
}
