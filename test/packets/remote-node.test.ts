/** Other hosts of the cluster: their services, and their own connections to containers and published ports. */
import { EndpointFlag, IpcacheFlag } from '../../bpf/index.ts';
import { arriving, entering, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case, Where } from './case.ts';
import { PEER_WORLD, selecting } from './policy-entries.ts';
import type { Entry } from './policy-entries.ts';
import { entranceOf, publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';
import { CASTS_ON_WAYS } from './way.ts';

const NODE = 6;
/** Packets of the host's own processes leave by the tunnel's device. */
const tunnelling: Where = { program: 'to_overlay', device: 'uplink' };

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, host, partner, web, world } = cast;
  const { toUplink, callInside, reply } = publicationOf(cast);
  const node = family === 'IPv4' ? '192.0.2.77' : '2001:db8::77';
  /** Another host has the address. `range`: a CIDR of the policy contains it. */
  const cluster = (rig: Rig, range = 0): void => {
    const entry = { identity: NODE, flags: 0, network: 0, tunnel: node, range, announced: 0, groups: [] };
    rig.maps.ipcache.set({ prefixLength: 128, address: node }, entry);
  };
  const allowing =
    (direction: Entry['direction'], peer: number, range?: number) =>
    (rig: Rig): void => {
      cluster(rig, range);
      onePort(rig);
      publish(rig, web);
      rig.policy(selecting(web.identity, direction, [{ peer, protocol: TCP, port: 80 }]));
    };
  const toNode = packetFrom(web, node).tcp({ sourcePort: 40000, destinationPort: 80 });
  const masked = masqueraded(toNode).tcp({ sourcePort: OUTSIDE_PORT });
  const leaves =
    way === 'stack' ? ({ verdict: 'stack' } as const) : ({ verdict: 'redirect', becomes: masked } as const);
  const { outside, call: ofWorld, received, replied } = entranceOf(cast, way);
  const call = ofWorld.ip({ source: node }).tcp({ sourcePort: 50000 });

  const services: Case[] = [
    {
      name: 'a container reaches a service of another host, masqueraded, if policy allows other hosts',
      where: leaving(web),
      given: allowing('egress', NODE),
      packet: toNode,
      ...leaves,
      events: ['verdict egress allow rule 1 L3-L4', 'trace TO_NETWORK egress'],
    },
    {
      name: 'a rule for the world does not allow other hosts',
      where: leaving(web),
      given: allowing('egress', PEER_WORLD),
      packet: toNode,
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a rule for a CIDR allows the hosts in it',
      where: leaving(web),
      given: allowing('egress', partner.identity, partner.identity),
      packet: toNode,
      ...leaves,
    },
    {
      name: 'a rule for a CIDR that is restricted to the world does not allow the hosts in it',
      where: leaving(web),
      given: (rig) => {
        cluster(rig, partner.identity);
        rig.policy(selecting(web.identity, 'egress', [{ peer: partner.identity, verdict: 'far' }]));
      },
      packet: toNode,
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a rule for a CIDR that is restricted to the cluster allows the hosts in it',
      where: leaving(web),
      given: (rig) => {
        allowing('egress', partner.identity, partner.identity)(rig);
        rig.policy(selecting(web.identity, 'egress', [{ peer: partner.identity, verdict: 'near' }]));
      },
      packet: toNode,
      ...leaves,
    },
    {
      name: 'a container on an internal network cannot reach other hosts',
      where: leaving(web),
      given: (rig) => {
        allowing('egress', NODE)(rig);
        rig.place(web, { flags: EndpointFlag.ENDPOINT_NO_WORLD });
      },
      packet: toNode,
      verdict: 'DROP_INTERNAL_NETWORK',
    },
  ];

  const published: Case[] = [
    {
      name: 'another host reaches a published port if policy allows other hosts',
      where: outside,
      given: allowing('ingress', NODE),
      packet: call,
      ...received(callInside.ip({ source: node }).tcp({ sourcePort: 50000 })),
    },
    {
      name: 'another host cannot use a published port that policy allows only for the world',
      where: outside,
      given: allowing('ingress', PEER_WORLD),
      packet: call,
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a container that another host masquerades does not get the identity of its host',
      where: outside,
      given: allowing('ingress', NODE),
      packet: call.tcp({ sourcePort: OUTSIDE_PORT }),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a container that another host masquerades with a reserved port does not get the identity of its host',
      where: outside,
      given: allowing('ingress', NODE),
      packet: call.tcp({ sourcePort: 599 }),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a container that another host masquerades is a client from the world, also for the reply',
      where: leaving(web),
      given: (rig) => {
        allowing('ingress', PEER_WORLD)(rig);
        pass(rig, outside, call.tcp({ sourcePort: OUTSIDE_PORT }));
      },
      packet: reply.ip({ destination: node }).tcp({ destinationPort: OUTSIDE_PORT }),
      ...replied(reply.ip({ destination: node }).tcp({ destinationPort: OUTSIDE_PORT })),
      events: ['trace TO_NETWORK egress'],
    },
  ];

  const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
  const remote = (rig: Rig): void => {
    const entry = { identity: 1010, flags: IpcacheFlag.IPCACHE_REMOTE, network: 2, tunnel: node };
    rig.maps.ipcache.set(
      { prefixLength: 128, address: away },
      { ...entry, range: 0, announced: 0, groups: [2] },
    );
  };
  const spanned = { flags: EndpointFlag.ENDPOINT_SPANNED };
  const own = packetFrom(web, away).ip({ source: host.ip }).tcp({ sourcePort: 40000, destinationPort: 80 });
  const opening = packetTo(web, node).tcp({ sourcePort: 40000, destinationPort: 80 });
  const answer = packetFrom(web, node).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });

  const tunnel: Case[] = [
    {
      name: 'packets of the host’s processes to a container of another host enter the tunnel',
      where: tunnelling,
      given: remote,
      packet: own,
      verdict: 'stack',
    },
    {
      name: 'packets that the host forwards do not enter the tunnel as its own',
      where: { ...tunnelling, from: 'uplink' },
      given: remote,
      packet: own,
      verdict: 'DROP_HOST_MASQUERADED',
    },
    {
      name: 'packets without an address of the host do not enter the tunnel',
      where: tunnelling,
      given: remote,
      packet: own.ip({ source: world.ip }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
    {
      name: 'a container replies to another host through the tunnel',
      where: leaving(web),
      given: (rig) => {
        allowing('ingress', NODE)(rig);
        rig.configure({ overlay: 99 });
        pass(rig, entering(web), opening);
        rig.place(web, spanned);
      },
      packet: answer,
      verdict: 'redirect',
      becomes: answer.ip({ ttl: 63 }),
      events: ['trace TO_OVERLAY egress'],
    },
    {
      name: 'drops a packet with the source address of another host that did not use the tunnel',
      where: entering(web),
      given: (rig) => {
        allowing('ingress', NODE)(rig);
        rig.place(web, spanned);
      },
      packet: opening,
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
    {
      name: 'drops a packet from an uplink with the source address of another host that did not use the tunnel',
      way: 'direct',
      where: arriving,
      given: (rig) => {
        allowing('ingress', NODE)(rig);
        rig.place(web, { flags: spanned.flags | EndpointFlag.ENDPOINT_ROUTED });
      },
      packet: toUplink(node).ip({ destination: web.ip }).tcp({ sourcePort: 40000, destinationPort: 80 }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
  ];
  runCases([...services, ...published, ...tunnel], family, way);
}
