import assert from 'node:assert/strict';
import { CASTS } from '../support/cast.ts';
import { entering, forwarded, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { isolation, PEER_WORLD, selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

for (const { family, host, uplink, web, webBack } of CASTS) {
  const toHost = packetFrom(web, host.ip).tcp({ destinationPort: 22 });
  const fromHost = packetTo(web, host.ip).tcp({ sourcePort: 22, destinationPort: 40000, flags: 'SA' });

  runCases(
    [
      {
        name: 'delivers packets from a container to the host unchanged',
        where: leaving(web),
        packet: toHost,
        verdict: 'stack',
        events: ['verdict egress allow rule 0 L3-Only', 'trace TO_STACK egress'],
      },
      {
        name: 'all addresses of the host have the host identity',
        where: leaving(web),
        packet: toHost.ip({ destination: uplink.ip }),
        verdict: 'stack',
      },
      {
        name: 'policy can deny connections to the host',
        where: leaving(web),
        given: (rig) =>
          rig.policy(selecting(web.identity, 'egress', [{ peer: host.identity, verdict: 'deny' }])),
        packet: toHost,
        verdict: 'DROP_POLICY_DENY',
      },
      {
        name: 'forwards the host’s reply',
        where: entering(web),
        given: (rig) => {
          rig.policy(selecting(web.identity, 'ingress', []));
          pass(rig, leaving(web), toHost);
        },
        packet: fromHost,
        verdict: 'stack',
        events: ['trace TO_ENDPOINT ingress'],
        check: (rig) => {
          const [entry] = [...rig.maps.ct.entries()].map(([, value]) => value);
          assert.deepEqual([entry?.sourceEndpoint, entry?.destinationEndpoint], [web.id, 0]);
        },
      },
      {
        name: 'the host reaches a container by default',
        where: entering(web),
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'stack',
        events: ['verdict ingress allow rule 0 L3-Only', 'trace TO_ENDPOINT ingress'],
        check: (_, { events }) => {
          assert.deepEqual(
            [events[0]?.sourceIdentity, events[0]?.destinationIdentity],
            [host.identity, web.identity],
          );
          assert.deepEqual([events[0]?.sourceEndpoint, events[0]?.destinationEndpoint], [0, web.id]);
        },
      },
      {
        name: 'traffic masqueraded by the host does not get the host identity',
        where: forwarded(web),
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'DROP_HOST_MASQUERADED',
        events: ['drop 214 ingress'],
        check: (rig) => assert.deepEqual([...rig.maps.ct.entries()], []),
      },
      {
        name: 'drops masqueraded traffic on an expired connection of the host',
        where: forwarded(web),
        given: (rig) => {
          pass(rig, entering(web), packetTo(web, host.ip).tcp());
          pass(rig, entering(web), packetTo(web, host.ip).tcp({ flags: 'RA' }));
        },
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'DROP_HOST_MASQUERADED',
      },
      {
        name: 'forwards a masqueraded reply to a connection that the container opened to the host',
        where: forwarded(web),
        given: (rig) => pass(rig, leaving(web), toHost),
        packet: fromHost,
        verdict: 'stack',
      },
      {
        name: 'drops packets from the host to an identity without policy entries',
        where: entering(web),
        given: (rig) => rig.policy(isolation([])),
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'drops packets from the host to an endpoint without identity',
        where: entering(web),
        given: (rig) => rig.place(web, { identity: 0 }),
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'DROP_INVALID_IDENTITY',
      },
      {
        name: 'forwards the container’s reply to the host although policy denies all egress',
        where: leaving(web),
        given: (rig) => {
          rig.policy(selecting(web.identity, 'egress', []));
          pass(rig, entering(web), packetTo(web, host.ip).tcp());
        },
        packet: packetFrom(web, host.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
        verdict: 'stack',
        events: ['trace TO_STACK egress'],
      },
      {
        name: 'forwards a reply from the container’s other interface',
        where: { program: 'from_container', device: webBack.name },
        given: (rig) => {
          rig.policy(selecting(web.identity, 'egress', []));
          pass(rig, entering(web), packetTo(web, host.ip).tcp());
        },
        packet: packetFrom(webBack, host.ip)
          .ip({ source: web.ip })
          .tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
        verdict: 'stack',
      },
    ],
    family,
  );
}

for (const { family, host, web } of CASTS) {
  const address = family === 'IPv4' ? '192.0.2.255' : '2001:db8::';
  const allowing =
    (...peers: number[]) =>
    (rig: Rig): void => {
      const entries = peers.map((peer) => ({ peer }));
      rig.maps.broadcast.set(address, 0);
      rig.policy(selecting(web.identity, 'egress', entries));
    };
  const toSubnet = { where: leaving(web), packet: packetFrom(web, address).udp() };

  runCases(
    [
      {
        ...toSubnet,
        name: 'a rule for the world does not reach the host at the broadcast or anycast address of its subnet',
        given: allowing(PEER_WORLD),
        verdict: 'DROP_POLICY',
        event: { destinationIdentity: host.identity },
      },
      {
        ...toSubnet,
        name: 'a rule for the host does not allow a broadcast or anycast address, which the host may forward',
        given: allowing(host.identity),
        verdict: 'DROP_POLICY',
      },
      {
        ...toSubnet,
        name: 'rules for the host and the world allow the broadcast or anycast address of a subnet',
        way: 'stack',
        given: allowing(host.identity, PEER_WORLD),
        verdict: 'stack',
      },
    ],
    family,
  );
}
