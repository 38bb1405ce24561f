/** Denials that go by the frontend which a container has used. A port of the host leads to port 80 of web. */
import { FRONTEND_PEERS, PEER_FRONTEND, servicePeer } from '../../policy/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, serviceAddress } from './balanced.ts';
import { type Case, delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import { allowingAll, type Entry, isolation, PEER_ANY } from './policy-entries.ts';
import { PORT, publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';

/** The sets of the frontend's port, of port 80, and of the way from one to the other. Each has the slot of its number. */
const [OUTER, INNER, BOTH] = [7, 8, 9];

for (const cast of CASTS) {
  const { family, client, uplink, web, world } = cast;
  const { hairpin, reply } = publicationOf(cast);
  const call = hairpin(client);
  const toService = packetFrom(client, serviceAddress(cast)).tcp({ destinationPort: PORT });
  const direct = call.ip({ destination: web.ip }).tcp({ destinationPort: 80 });
  const atWeb = delivered(direct, web);
  const denial = (kind: keyof typeof FRONTEND_PEERS, port = PORT, subject = client.identity): Entry => ({
    ...{ subject, peer: FRONTEND_PEERS[kind], direction: 'egress', protocol: TCP, port },
    ...{ verdict: 'deny', rule: 3 },
  });
  const denying = (entry: Entry) => (rig: Rig) => {
    publish(rig, web);
    rig.policy([...isolation(), entry]);
  };
  const writeSets = (rig: Rig, port: number, [outer = 0, inner = 0, both = 0, group = 1]: number[]): void => {
    const { generation } = rig.maps.config.get(0)!;
    const key = { prefixLength: 128, generation, subject: client.identity, direction: 2, protocol: TCP };
    const ofInner = { ...key, peer: PEER_ANY, port: 80 };
    if (outer !== 0)
      rig.maps.request.set({ ...key, peer: PEER_FRONTEND, port }, { far: outer, near: outer, group });
    rig.maps.request.set(ofInner, { far: inner, near: inner, group: 0 });
    rig.maps.request.set({ ...ofInner, protocol: TCP + group }, { far: both, near: both, group: 0 });
    for (const egress of [OUTER, INNER, BOTH])
      rig.maps.slot.set({ egress, ingress: 0, egressAudited: 0, ingressAudited: 0 }, egress);
    rig.configure({ proxy: rig.ifindex('uplink') });
  };
  /** A connection to this port of the host gets the set `wanted`, or is dropped without one. */
  const gets = (name: string, port: number, sets: number[], wanted?: number): Case => ({
    name,
    where: leaving(client),
    given: (rig) => {
      const target = { address: web.ip, port: 80, flags: 0, id: 1, slots: 0, affinity: 0 };
      rig.maps.service.set({ address: uplink.ip, port, protocol: TCP }, target);
      writeSets(rig, port, sets);
    },
    packet: call.tcp({ destinationPort: port }),
    verdict: wanted === undefined ? 'DROP_NO_REQUEST_PROXY' : 'redirect',
    ...(wanted && {
      becomes: atWeb.ethernet({ source: `02:77:6c:37:00:0${wanted}`, destination: '02:77:6c:37:ff:ff' }),
    }),
  });
  const passes = (name: string, entry: Entry): Case => ({
    ...{ name, where: leaving(client), given: denying(entry), packet: call },
    ...{ verdict: 'redirect', becomes: atWeb },
  });
  const peers = { range: servicePeer(serviceAddress(cast)), announced: servicePeer('git') };
  /** A connection to a service `git` whose backend is port 80 of web, while the client has these further entries. */
  const toGit = (name: string, entry: Partial<Entry>, ofService = peers): Case => ({
    name,
    where: leaving(client),
    given: (rig) => {
      balance(rig, cast, [{ address: web.ip, port: 80 }], { port: PORT, peers: ofService });
      rig.policy([...isolation(), { ...denial('service'), ...entry }]);
    },
    packet: toService,
    verdict: 'DROP_POLICY_DENY',
  });
  const backendGets = {
    verdict: 'redirect',
    becomes: delivered(toService.ip({ destination: web.ip }).tcp({ destinationPort: 80 }), web),
  } as const;

  runCases(
    [
      {
        name: 'drops a connection to a denied port of the host that is published',
        where: leaving(client),
        given: denying(denial('host')),
        packet: call,
        verdict: 'DROP_POLICY_DENY',
        events: ['verdict egress deny 181 rule 3 L3-L4', 'drop 181 egress'],
      },
      passes('a denied port of the host does not deny that port of the container', denial('host', 80)),
      passes('a denied port of services does not deny that port of the host', denial('service')),
      passes("a server's denied port does not concern its clients", denial('host', PORT, web.identity)),
      {
        name: 'drops a connection to a denied port of a service, also with a backend outside',
        where: leaving(client),
        given: (rig) => {
          balance(rig, cast, [{ address: world.ip, port: 80 }], { port: PORT });
          rig.policy([...allowingAll(), denial('service')]);
        },
        packet: toService,
        verdict: 'DROP_POLICY_DENY',
      },
      toGit('drops a connection to a service whose name is denied', { peer: peers.announced }),
      toGit('drops a connection to a service whose address is denied', { peer: peers.range }),
      { ...toGit('a denied service does not deny another one', { peer: servicePeer('db') }), ...backendGets },
      {
        ...toGit("a denial of a service does not go by the backend's port", { peer: peers.range, port: 80 }),
        ...backendGets,
      },
      {
        ...toGit(
          'a service without a name is not looked up as any peer',
          { peer: PEER_ANY },
          { ...peers, announced: 0 },
        ),
        ...backendGets,
      },
      {
        name: "a new denial of the published port drops the server's packets of an open connection",
        where: leaving(web),
        given: (rig) => {
          publish(rig, web);
          pass(rig, leaving(client), call);
          rig.policy([...isolation(), denial('host')], 8);
        },
        packet: reply.ip({ destination: client.ip }),
        verdict: 'DROP_POLICY_DENY',
      },
      {
        name: 'a container that is denied its own published port can still send from it',
        way: 'direct',
        where: leaving(web),
        given: denying(denial('host', PORT, web.identity)),
        packet: reply.tcp({ flags: 'S' }),
        verdict: 'redirect',
        becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: PORT, flags: 'S' }),
      },
      gets('a port that leads to another number has its own set', PORT, [OUTER], OUTER),
      gets('both ports may have the same set', PORT, [OUTER, OUTER], OUTER),
      gets('the inner set stays if the outer port has none', PORT, [0, INNER, BOTH], INNER),
      {
        ...gets('a connection without a frontend keeps the inner set', 80, [], INNER),
        // Such a connection has the frontend port 0, which a range of denied ports can contain.
        given: (rig) => writeSets(rig, 0, [OUTER, INNER, BOTH]),
        packet: direct,
        becomes: direct.ethernet({ source: `02:77:6c:37:00:0${INNER}`, destination: '02:77:6c:37:ff:ff' }),
      },
      gets('drops a connection whose combined set is missing', PORT, [OUTER, INNER]),
      ...[1, 8].map((group) =>
        gets(
          `the sets of both ports are combined for group ${group}`,
          PORT,
          [OUTER, INNER, BOTH, group],
          BOTH,
        ),
      ),
      ...[PORT, 80].map((port): Case => ({
        name: `a backend outside gets the combined set of the ports ${port} and 80`,
        where: leaving(client),
        given: (rig) => {
          balance(rig, cast, [{ address: world.ip, port: 80 }], { port });
          writeSets(rig, port, [OUTER, INNER, BOTH]);
        },
        packet: toService.tcp({ destinationPort: port }),
        verdict: 'redirect',
        becomes: toService
          .ip({ destination: world.ip, ttl: 63 })
          .tcp({ destinationPort: 80 })
          .ethernet({ source: `02:77:6c:37:00:0${BOTH}`, destination: '02:77:6c:37:ff:ff' }),
      })),
    ],
    family,
  );
}
