/** How packets are reported: the fields of events, and the resets and ICMP errors that their senders get. */
import assert from 'node:assert/strict';
import {
  ConfigFlag,
  CtState,
  EndpointFlag,
  IpcacheFlag,
  NodeFlag,
  RelayedFlag,
  TraceLevel,
} from '../../bpf/index.ts';
import type { Event } from '../../bpf/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { balance, serviceAddress } from './balanced.ts';
import {
  caseOf,
  delivered,
  entering,
  fieldsOf,
  forwarded,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  translated,
} from './case.ts';
import type { Case, Step, Where } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, setAddress } from './cluster.ts';
import { connectionOf } from './connection.ts';
import { allowingAll, isolation, selecting } from './policy-entries.ts';
import { publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { icmpError } from './unreachable.ts';

const after = (...steps: Step[]) => ({ given: inOrder(...steps) });
const allowAll = (rig: Rig): void => rig.policy(allowingAll());
const traceAll = (rig: Rig): void => rig.configure({ traceLevel: TraceLevel.TRACE_MAX });
/** Returns a check of these fields of all events. */
const showing = (...expected: Partial<Event>[]): Partial<Case> => ({
  check: (_rig, { events }) =>
    assert.deepEqual(
      events.map((event, at) => fieldsOf(event, expected[at] ?? {})),
      expected,
    ),
});

for (const cast of CASTS) {
  const { family, web, webBack, db, client, host, unused, world, icmp } = cast;
  const is4 = family === 'IPv4';
  const { syn, ack, reply, denied } = connectionOf(cast);
  const { other, away, join } = clusterOf(cast, cast);
  const { hairpin } = publicationOf(cast);
  const own = serviceAddress(cast);
  const serve = (rig: Rig): void => balance(rig, cast, [{ address: db.ip, port: 80 }]);
  const connect = inOrder([leaving(web), syn], [leaving(db), reply], [leaving(web), ack]);
  const error = reply.icmp({ type: icmp.unreachable, code: 1 }).quoting(syn);
  const [toService, ofBack] = [syn.ip({ destination: own }), syn.ip({ source: webBack.ip })];
  const toBack = packetTo(web, host.ip).ip({ destination: webBack.ip }).tcp();
  const [established, isNew] = [{ ctState: CtState.CT_ESTABLISHED }, { ctState: CtState.CT_NEW }];
  const toDb = (name: string, packet: Packet, more: Partial<Case>): Case =>
    caseOf(name, [leaving(web), packet], delivered(packet, db), more);
  const noService = { service: '::' };
  const isReply = { ctState: CtState.CT_REPLY };

  const fields = [
    toDb(
      'the events of a first packet have the state new, and no service',
      syn,
      showing(isNew, isNew, { ...isNew, ...noService, sourcePort: 40000, destinationPort: 80 }),
    ),
    toDb('a further packet is reported as established', ack, {
      ...after(connect, traceAll),
      ...showing(established),
    }),
    toDb('a new decision on an open connection is reported as established', ack, {
      ...after(connect, (rig) => rig.policy(isolation(), 8)),
      ...showing(established, established, isNew),
    }),
    caseOf('a new decision on a reply is reported as a reply', [leaving(db), reply], delivered(reply, web), {
      ...after([leaving(web), syn], (rig) => rig.policy(isolation(), 8)),
      ...showing(isReply, isReply, isReply),
    }),
    caseOf(
      'an ICMP error is reported as related, with its type and code',
      [leaving(db), error],
      delivered(error, web),
      {
        ...after(connect, traceAll),
        ...showing({ ctState: CtState.CT_RELATED, icmpType: icmp.unreachable, icmpCode: 1 }),
      },
    ),
    toDb('only the verdict that audit mode overrides is marked', syn, {
      ...after(
        (rig) => rig.policy(denied),
        (rig) => rig.setFlags(ConfigFlag.CONFIG_AUDIT),
      ),
      ...showing({ audit: 0 }, { audit: 1 }, { audit: 0 }),
    }),
    toDb('the trace level low reports no forwarded packet', syn, {
      ...after((rig) => rig.configure({ traceLevel: TraceLevel.TRACE_LOW })),
      ...showing({ type: 5 }, { type: 5 }),
    }),
    toDb('a packet is reported with the endpoint that has its source address', ofBack, {
      becomes: delivered(ofBack, db, 64),
      event: { sourceEndpoint: webBack.id },
    }),
    caseOf(
      'a packet is reported with the endpoint that has its destination address',
      [entering(web), toBack],
      'stack',
      { event: { destinationEndpoint: webBack.id } },
    ),
    caseOf(
      'a connection to a service is reported with the service and its backend',
      [leaving(web), toService],
      delivered(syn, db),
      { ...after(serve), event: { service: own, destination: db.ip } },
    ),
    caseOf(
      'a denied connection to a published port is reported with the container',
      [leaving(web), hairpin(web)],
      'DROP_POLICY',
      {
        ...after(
          (rig) => publish(rig, db),
          (rig) => rig.policy(denied),
        ),
        event: { ...noService, destination: db.ip, destinationPort: 80 },
      },
    ),
    caseOf(
      'a connection that the host firewall denies to a service is reported with the backend',
      [leaving(web), toService],
      'DROP_HOST_POLICY',
      {
        ...after(
          (rig) => balance(rig, cast, [{ address: host.ip, port: 8080 }]),
          (rig) => rig.setFlags(ConfigFlag.CONFIG_HOST_POLICY),
        ),
        event: { service: own, destination: host.ip, destinationPort: 8080 },
      },
    ),
  ];

  const encryptedPath = after(join({ flags: NodeFlag.NODE_ENCRYPTED, ifindex: 0 }), allowAll, (rig) =>
    rig.maps.relayed.set({ address: web.ip, port: 80, protocol: TCP }, RelayedFlag.RELAYED_PUBLISHED),
  );
  const path = (name: string, sent: [Where, Packet], verdict: Case['verdict'], encrypted: number): Case =>
    caseOf(`${name} is ${encrypted ? '' : 'not '}reported as encrypted`, sent, verdict, {
      ...encryptedPath,
      way: 'stack',
      event: { encrypted },
    });
  const ofOther = packetTo(web, other).tcp();
  const paths = [
    path(
      'a connection of another host through the tunnel',
      [fromVxlan(other, IDENTITY.node), ofOther],
      'redirect',
      1,
    ),
    path(
      'a connection to a container of another host',
      [leaving(web), packetFrom(web, away).tcp()],
      'redirect',
      1,
    ),
    path('a connection to another host', [leaving(web), packetFrom(web, other).tcp()], 'stack', 0),
    path('a connection of another host to a published port', [translated(web), ofOther], 'stack', 0),
    path(
      'a connection of another host to a network of this host alone',
      [forwarded(client), packetTo(client, other).tcp()],
      'stack',
      0,
    ),
    path('a connection of the world', [forwarded(web), packetTo(web, world.ip).tcp()], 'stack', 0),
    path(
      'a packet with the address of another host’s container beside the tunnel',
      [forwarded(web), packetTo(web, away).tcp()],
      'DROP_INVALID_SOURCE_IP',
      0,
    ),
    caseOf(
      'another host keeps its identity in the tunnel with a masquerade port',
      [fromVxlan(other, IDENTITY.node), ofOther.tcp({ sourcePort: NAT.low })],
      'redirect',
      { ...encryptedPath, event: { sourceIdentity: IDENTITY.node } },
    ),
  ];

  const rejects =
    (role = web) =>
    (rig: Rig) =>
      rig.place(role, { flags: EndpointFlag.ENDPOINT_REJECTS });
  const noEgress = (rig: Rig): void => rig.policy(selecting(web.identity, 'egress', []), 8);
  const prohibited = is4 ? { type: 3, code: 13 } : { type: 1, code: 1 };
  const getsError = (
    name: string,
    packet: Packet,
    verdict: Case['verdict'],
    [kind, ...steps]: [typeof prohibited, ...Step[]],
  ): Case =>
    caseOf(name, [leaving(web), packet], verdict, {
      ...after(...steps),
      hasReply: true,
      becomes: icmpError(web, packet, kind),
    });
  const refusal = new Packet()
    .ethernet({ source: web.gatewayMac, destination: web.mac })
    .ip({ source: own, destination: web.ip, id: 0 })
    .tcp({ sourcePort: 80, destinationPort: 40000, flags: 'RA', sequence: 0, acknowledgement: 2, window: 0 });
  const disconnected = (rig: Rig): void =>
    setAddress(rig, unused.ip, {
      identity: IDENTITY.world,
      flags: IpcacheFlag.IPCACHE_UNROUTABLE | IpcacheFlag.IPCACHE_DISCONNECTED,
    });
  const [gone, toGone] = [is4 ? { type: 3, code: 1 } : { type: 1, code: 3 }, { destination: unused.ip }];

  const answers = [
    caseOf(
      'the reset for a denied connection to a service comes from the service',
      [leaving(web), toService],
      'DROP_POLICY',
      { ...after(serve, rejects(), noEgress), hasReply: true, becomes: refusal },
    ),
    getsError('a denied reset gets no reset', syn.tcp({ flags: 'RA' }), 'DROP_POLICY', [
      prohibited,
      rejects(),
      noEgress,
    ]),
    getsError('a denied SYN-ACK gets no reset', syn.tcp({ flags: 'SA' }), 'DROP_POLICY', [
      prohibited,
      rejects(),
      noEgress,
    ]),
    caseOf(
      'a server with the flag does not learn that its client’s egress is denied',
      [leaving(db), reply.tcp({ flags: 'A' })],
      'DROP_POLICY',
      after(rejects(db), connect, noEgress),
    ),
    caseOf(
      'a container with the flag gets no reset for other drops than those of policy',
      [leaving(web), syn],
      'DROP_INVALID_IDENTITY',
      after(rejects(), (rig) => rig.place(db, { identity: 0 })),
    ),
    caseOf(
      'denials with ICMP errors do not answer other drops',
      [leaving(web), syn],
      'DROP_INVALID_IDENTITY',
      after(
        (rig) => rig.setFlags(ConfigFlag.CONFIG_DENY_ICMP),
        (rig) => rig.place(db, { identity: 0 }),
      ),
    ),
    getsError(
      'a segment to a service without a backend gets an ICMP error',
      toService.tcp({ flags: 'A' }),
      'DROP_NO_BACKEND',
      [is4 ? { type: 3, code: 3 } : { type: 1, code: 4 }, (rig) => balance(rig, cast, [])],
    ),
    getsError(
      'a SYN to a disconnected cluster gets an ICMP error',
      syn.ip(toGone),
      'DROP_STALE_OR_UNROUTABLE',
      [gone, disconnected],
    ),
    caseOf(
      'a query to an unused address gets an ICMP error, also without a resolver',
      [leaving(web), syn.ip(toGone).udp().payload(Buffer.from('123401000001000000000000', 'hex'))],
      'DROP_STALE_OR_UNROUTABLE',
      after((rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_NO_RESOLVER })),
    ),
  ];
  runCases([...fields, ...paths, ...answers], family);
}
