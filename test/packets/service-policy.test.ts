/** Published ports and policy: default access, and how policy restricts it. */
import { entering, leaving, runCases } from './case.ts';
import { PEER_WORLD, selecting } from './policy-entries.ts';
import { entranceOf, publicationOf, publish, TCP } from './published.ts';
import { CASTS_ON_WAYS } from './way.ts';

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, client, host, partner, web } = cast;
  const { published, callInside, reply, hairpin } = publicationOf(cast);
  const { outside, call, received, replied } = entranceOf(cast, way);

  runCases(
    [
      {
        name: 'drops connections to a published port if policy does not allow the world',
        where: outside,
        given: (rig) => {
          publish(rig, web);
          rig.policy(selecting(web.identity, 'ingress', [{ peer: client.identity }]));
        },
        packet: call,
        verdict: 'DROP_POLICY',
        events: ['verdict ingress deny 133 rule 0 none', 'drop 133 ingress'],
      },
      {
        name: 'drops existing connections if a new policy does not allow the world',
        where: leaving(web),
        given: (rig) => {
          published([outside, call])(rig);
          rig.policy(selecting(web.identity, 'ingress', []), 8);
        },
        packet: reply,
        verdict: 'DROP_POLICY',
      },
      {
        name: 'allows a CIDR of the policy to use a published port',
        where: outside,
        given: (rig) => {
          publish(rig, web);
          rig.policy(
            selecting(web.identity, 'ingress', [{ peer: partner.identity, protocol: TCP, port: 80 }]),
          );
        },
        packet: call.ip({ source: partner.ip }),
        ...received(callInside.ip({ source: partner.ip })),
        events: ['verdict ingress allow rule 1 L3-L4', 'trace TO_ENDPOINT ingress'],
      },
      {
        name: 'a deny takes precedence over the default for published ports',
        where: outside,
        given: (rig) => {
          publish(rig, web);
          const denied = { subject: web.identity, direction: 'ingress', peer: PEER_WORLD, rule: 1 } as const;
          rig.policy([...selecting(-1, 'ingress', []), { ...denied, verdict: 'deny' }]);
        },
        packet: call,
        verdict: 'DROP_POLICY_DENY',
      },
      {
        name: 'a connection keeps its published address after a policy change',
        where: leaving(web),
        given: (rig) => {
          published([outside, call])(rig);
          rig.policy(selecting(web.identity, 'ingress', [{ peer: PEER_WORLD }]), 8);
        },
        packet: reply,
        ...replied(reply),
        events: ['verdict ingress allow rule 1 L3-Only', 'trace TO_NETWORK egress'],
      },
      {
        name: 'a client of a published port cannot continue the connection on the container’s own address',
        where: entering(web),
        given: published([outside, call]),
        packet: callInside.tcp({ flags: 'A' }),
        verdict: 'DROP_PORT_CLASH',
      },
      {
        name: 'egress policy applies to the container behind a published port, not to the host',
        where: leaving(client),
        given: (rig) => {
          publish(rig, web);
          rig.policy(selecting(client.identity, 'egress', [{ peer: host.identity }]));
        },
        packet: hairpin(client),
        verdict: 'DROP_POLICY',
        events: ['verdict egress deny 133 rule 0 none', 'drop 133 egress'],
      },
    ],
    family,
    way,
  );
}
