/** The host firewall in the programs: clients of published ports on the direct way, and the flows that it leaves alone. */
import { ConfigFlag, DropReason, EndpointFlag, RelayedFlag } from '../../bpf/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import {
  arriving,
  caseOf,
  delivered,
  entering,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  translated,
} from './case.ts';
import type { Case, Step } from './case.ts';
import { clusterOf, fromVxlan, IDENTITY, setAddress } from './cluster.ts';
import { allowingAll, type Entry, PEER_ANY, PEER_NETWORK, PEER_WORLD } from './policy-entries.ts';
import { PORT, publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';

type Rule = Omit<Entry, 'subject' | 'direction'>;

/** Containers may do everything, and the host has these rules. */
const rules =
  (...entries: Rule[]) =>
  (rig: Rig): void => {
    const ofHost = entries.map((entry): Entry => ({
      ...entry,
      subject: IDENTITY.host,
      direction: 'ingress',
    }));
    const ofInit: Entry = { subject: RESERVED.init, peer: PEER_ANY, direction: 'egress' };
    rig.policy([...allowingAll(), ofInit, ...ofHost], rig.generation + 1);
    rig.setFlags(ConfigFlag.CONFIG_HOST_POLICY);
  };

for (const cast of CASTS) {
  const { family, web, db, client, host, partner, uplink, world } = cast;
  const { other, join } = clusterOf(cast, cast);
  const { call, callInside, reply, hairpin } = publicationOf(cast);
  const after = (...steps: Step[]) => ({ given: inOrder(join(), (rig) => publish(rig, web), ...steps) });
  const from = (source: string, sourcePort = 5000): Packet => call.ip({ source }).tcp({ sourcePort });
  const inside = (packet: Packet): Packet =>
    delivered(packet.ip({ destination: web.ip }).tcp({ destinationPort: 80 }), web);
  const admits = (name: string, packet: Packet, ...steps: Step[]): Case =>
    caseOf(name, [arriving, packet], inside(packet), after(...steps));
  const denies = (name: string, packet: Packet, ...steps: Step[]): Case =>
    caseOf(name, [arriving, packet], 'DROP_HOST_POLICY', after(...steps));
  const forWorld = { peer: PEER_WORLD, protocol: TCP, port: PORT };
  const ofOthers = from(other, NAT.low);

  runCases(
    [
      admits('a rule for the published port admits the world', call, rules(forWorld)),
      admits('a rule for the world includes CIDRs of the policy', from(partner.ip), rules(forWorld)),
      denies(
        'a rule for the container’s port does not open the published one',
        call,
        rules({ ...forWorld, port: 80 }),
      ),
      {
        ...denies('a denied client is reported with the published port', call, rules()),
        event: {
          source: world.ip,
          destination: uplink.ip,
          destinationPort: PORT,
          destinationIdentity: IDENTITY.host,
          destinationEndpoint: 0,
          direction: 1,
        },
      },
      caseOf(
        'a deny rule of the host is reported with the published port',
        [arriving, call],
        'DROP_HOST_POLICY_DENY',
        {
          ...after(rules({ ...forWorld, verdict: 'deny', rule: 9 })),
          event: { destinationPort: PORT, rule: 9 },
        },
      ),
      caseOf(
        'a new rule of the host stops the replies of a published port',
        [leaving(web), reply],
        'DROP_HOST_POLICY',
        {
          ...after(rules(forWorld), [arriving, call], rules()),
          event: {
            source: uplink.ip,
            sourcePort: PORT,
            sourceIdentity: IDENTITY.host,
            sourceEndpoint: 0,
            destination: world.ip,
            destinationPort: 5000,
          },
        },
      ),
      {
        ...admits('the host’s audit mode reports a client that it would deny', call, rules(), (rig) =>
          rig.setFlags(ConfigFlag.CONFIG_HOST_POLICY | ConfigFlag.CONFIG_HOST_AUDIT),
        ),
        events: [
          `verdict ingress audit ${DropReason.DROP_HOST_POLICY} rule 0 none`,
          'verdict ingress allow rule 0 all',
          'trace TO_ENDPOINT ingress',
        ],
      },
      admits('a rule for other hosts admits their processes', from(other), rules({ peer: IDENTITY.node })),
      denies('a rule for the world does not admit other hosts', from(other), rules(forWorld)),
      denies(
        'a rule for other hosts does not admit their containers',
        ofOthers,
        rules({ peer: IDENTITY.node }),
      ),
      admits(
        'a rule for containers of other hosts admits them',
        ofOthers,
        rules({ peer: IDENTITY.unmanaged }),
      ),
      denies(
        'a rule for containers of other hosts does not admit the hosts',
        from(other),
        rules({ peer: IDENTITY.unmanaged }),
      ),
      denies(
        'a rule for containers of other hosts does not admit the world',
        from(world.ip, NAT.low),
        rules({ peer: IDENTITY.unmanaged }),
      ),
      admits(
        'a rule for a CIDR admits the containers of a host in it',
        ofOthers,
        rules({ peer: partner.identity }),
        (rig) => setAddress(rig, other, { identity: IDENTITY.node, tunnel: other, range: partner.identity }),
      ),
      caseOf(
        'the host’s rules do not apply to the address of a routed container',
        [arriving, callInside],
        delivered(callInside, web),
        after(rules(), (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED })),
      ),
    ],
    family,
    'direct',
  );

  const [toDb, toHost] = [packetFrom(web, db.ip).tcp(), packetFrom(web, host.ip).tcp()];
  const relayed = (rig: Rig): void =>
    rig.maps.relayed.set({ address: web.ip, port: 80, protocol: TCP }, RelayedFlag.RELAYED_PUBLISHED);
  runCases(
    [
      caseOf(
        'the host’s rules are left to nftables in the stack',
        [translated(web), callInside],
        'stack',
        after(rules()),
      ),
      caseOf(
        'the host’s rules are left to the relay of a client',
        [fromVxlan(other, IDENTITY.relay), callInside],
        callInside,
        after(rules(), relayed),
      ),
      caseOf(
        'the host’s rules do not apply between containers',
        [leaving(web), toDb],
        delivered(toDb, db),
        after(rules()),
      ),
      caseOf(
        'the host’s rules do not apply to a container at a published port',
        [leaving(client), hairpin(client)],
        inside(hairpin(client)),
        after(rules()),
      ),
      caseOf(
        'the host’s rules do not apply to its own connections',
        [entering(web), packetTo(web, host.ip).tcp()],
        'stack',
        after(rules()),
      ),
      caseOf(
        'a rule for all containers admits one',
        [leaving(web), toHost],
        'stack',
        after(rules({ peer: PEER_NETWORK })),
      ),
      caseOf(
        'a rule for all containers does not admit one without labels yet',
        [leaving(web), toHost],
        'DROP_HOST_POLICY',
        {
          ...after(rules({ peer: PEER_NETWORK }), (rig) => rig.place(web, { identity: RESERVED.init })),
          event: { destination: host.ip, destinationPort: 80, direction: 1 },
        },
      ),
      caseOf(
        'a container’s own rules decide before those of the host',
        [leaving(web), toHost],
        'DROP_POLICY',
        after(rules(), (rig) => rig.policy([])),
      ),
    ],
    family,
  );
}
