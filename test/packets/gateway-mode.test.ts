/** Gateway modes, trusted devices and the masquerade address of a subnet. */
import { ConfigFlag, EndpointFlag, GatewayMode } from '../../bpf/index.ts';
import type { SubnetOptions } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { balance, serviceAddress } from './balanced.ts';
import {
  arriving,
  caseOf,
  delivered,
  entering,
  forwarded,
  inOrder,
  leaving,
  packetFrom,
  packetTo,
  runCases,
  unwanted,
} from './case.ts';
import { isolation } from './policy-entries.ts';
import { entranceOf, publicationOf, publish, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';
import { CASTS_ON_WAYS } from './way.ts';

const { GATEWAY_NAT, GATEWAY_ROUTED, GATEWAY_UNPROTECTED, GATEWAY_ISOLATED } = GatewayMode;

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, web, db, client, stranger, world, host, uplink } = cast;
  const out = packetFrom(web, world.ip).tcp();
  const inside = (port: number) => packetTo(web, world.ip).tcp({ sourcePort: 5000, destinationPort: port });
  const outside = way === 'stack' ? forwarded(web) : arriving;
  const call = (port: number) =>
    way === 'stack'
      ? inside(port)
      : inside(port).ethernet({ source: '02:88:00:00:00:02', destination: uplink.mac });
  /** Sets the options for web's address, and opens port 80 on it. */
  const set = (rig: Rig, options: Partial<SubnetOptions>): void => {
    rig.maps.subnet.set(
      { prefixLength: 128, address: web.ip },
      { source: '::', trusted: [], mode: GATEWAY_NAT, ...options },
    );
    const port = { address: web.ip, port: 80 };
    rig.maps.service.set({ ...port, protocol: TCP }, { ...port, flags: 0, id: 1, slots: 0, affinity: 0 });
  };
  const mode = (value: number) => (rig: Rig) => set(rig, { mode: value });
  const trusting = (device: string) => (rig: Rig) => set(rig, { trusted: [rig.ifindex(device)] });
  const opens = (port: number) =>
    ({
      where: outside,
      packet: call(port),
      ...entranceOf(cast, way).received(inside(port)),
    }) as const;
  const [routed, unprotected, isolated] = [
    mode(GATEWAY_ROUTED),
    mode(GATEWAY_UNPROTECTED),
    mode(GATEWAY_ISOLATED),
  ];
  const addresses = (device: string, ip4: string, ip6: string) => (rig: Rig) =>
    rig.maps.uplink.set(rig.ifindex(device), { ip4, ip6 });
  const named = (rig: Rig): void => rig.setFlags(ConfigFlag.CONFIG_NAMED_UPLINKS);
  const fromBridge = { ...forwarded(web), from: 'bridge' };
  const [toDb, ofClient, ofStranger] = [
    packetFrom(web, db.ip).tcp(),
    packetFrom(client, web.ip).tcp(),
    packetFrom(stranger, web.ip).tcp(),
  ];
  const answer = out.tcp({ sourcePort: 81, destinationPort: 5000, flags: 'SA' });
  const { hairpin } = publicationOf(cast);

  runCases(
    [
      {
        name: 'masquerades with the address of the subnet',
        way: 'direct',
        where: leaving(web),
        given: (rig) => {
          onePort(rig);
          set(rig, { source: host.ip });
        },
        packet: out,
        verdict: 'redirect',
        becomes: out.ip({ source: host.ip, ttl: 63 }).tcp({ sourcePort: OUTSIDE_PORT }),
      },
      {
        name: 'routed keeps the container’s address',
        way: 'direct',
        where: leaving(web),
        given: mode(GATEWAY_ROUTED),
        packet: out,
        verdict: 'redirect',
        becomes: out.ip({ ttl: 63 }),
      },
      { name: 'routed opens a published port', given: mode(GATEWAY_ROUTED), ...opens(80) },
      {
        name: 'routed denies other ports',
        where: outside,
        given: mode(GATEWAY_ROUTED),
        packet: call(81),
        verdict: 'DROP_POLICY',
      },
      { name: 'nat-unprotected opens every port', given: mode(GATEWAY_UNPROTECTED), ...opens(81) },
      { name: 'a trusted device reaches a published port', given: trusting('uplink'), ...opens(80) },
      {
        name: 'a trusted device reaches no other port',
        where: outside,
        given: trusting('uplink'),
        packet: call(81),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'denies a published port if the host forwards from a device that is not trusted',
        where: forwarded(web),
        given: trusting('bridge'),
        packet: inside(80),
        verdict: 'DROP_POLICY',
      },
      {
        name: 'isolated denies connections of the host',
        where: entering(web),
        given: mode(GATEWAY_ISOLATED),
        packet: packetTo(web, host.ip).tcp(),
        verdict: 'DROP_INTERNAL_NETWORK',
      },
      {
        name: 'isolated denies connections to the host',
        where: leaving(web),
        given: mode(GATEWAY_ISOLATED),
        packet: packetFrom(web, host.ip).tcp(),
        verdict: 'DROP_INTERNAL_NETWORK',
      },
      caseOf(
        'a subnet without an address of its own masquerades with the uplink’s',
        [leaving(web), out],
        masqueraded(out).tcp({ sourcePort: OUTSIDE_PORT }),
        { way: 'direct', given: inOrder(onePort, trusting('bridge')) },
      ),
      {
        name: 'nat-unprotected is open behind an uplink with only IPv6',
        given: inOrder(unprotected, addresses('uplink', '0.0.0.0', CASTS[1].uplink.ip)),
        ...opens(81),
      },
      {
        name: 'nat-unprotected is open behind an uplink with only IPv4',
        given: inOrder(unprotected, addresses('uplink', CASTS[0].uplink.ip, '::')),
        ...opens(81),
      },
      caseOf(
        'nat-unprotected is closed for another Docker network',
        [fromBridge, inside(81)],
        'DROP_POLICY',
        { given: inOrder(unprotected, addresses('bridge', '0.0.0.0', '::')) },
      ),
      caseOf(
        'nat-unprotected is closed for containers of other networks',
        [leaving(stranger), ofStranger],
        'DROP_POLICY',
        { given: unprotected },
      ),
      caseOf(
        'routed is closed for a container with only internal networks',
        [leaving(stranger), ofStranger],
        'DROP_POLICY',
        { given: inOrder(routed, (rig) => rig.place(stranger, { flags: EndpointFlag.ENDPOINT_NO_WORLD })) },
      ),
      caseOf(
        'a reply of nat-unprotected passes after a change of policy',
        [leaving(web), answer],
        way === 'stack' ? 'stack' : answer.ip({ ttl: 63 }),
        {
          given: inOrder(unprotected, [outside, call(81)], (rig) =>
            rig.policy(isolation(), rig.generation + 1),
          ),
        },
      ),
      caseOf(
        'routed opens a published port for containers of other networks',
        [leaving(stranger), ofStranger],
        delivered(ofStranger, web),
        { given: routed },
      ),
      caseOf(
        'routed leaves containers of its own subnet to enable_icc',
        [leaving(stranger), ofStranger],
        'DROP_POLICY',
        {
          given: inOrder(routed, (rig) =>
            rig.maps.subnet.replace([
              [
                { prefixLength: 120, address: web.ip },
                { source: '::', trusted: [], mode: GATEWAY_ROUTED },
              ],
            ]),
          ),
        },
      ),
      caseOf('routed accepts a ping', [forwarded(web), inside(80).icmp()], 'stack', { given: routed }),
      caseOf(
        'routed denies other ICMP messages',
        [forwarded(web), inside(80).icmp({ type: 200 })],
        'DROP_POLICY',
        { given: routed },
      ),
      caseOf(
        'the accept rule of weir opens a published port of routed',
        [unwanted(web), inside(80)],
        'stack',
        { given: routed },
      ),
      caseOf('routed is open behind a named uplink', [unwanted(web), inside(80)], 'stack', {
        given: inOrder(routed, named),
      }),
      caseOf(
        'routed is closed behind other devices if the uplinks are named',
        [{ ...unwanted(web), from: 'bridge' }, inside(80)],
        'DROP_NOT_FORWARDED',
        { given: inOrder(routed, named) },
      ),
      caseOf(
        'routed is open behind any device if the uplinks are not named',
        [{ ...unwanted(web), from: 'bridge' }, inside(80)],
        'stack',
        { given: routed },
      ),
      caseOf('isolated allows connections to a container', [leaving(web), toDb], delivered(toDb, db), {
        given: isolated,
      }),
      caseOf(
        'isolated allows connections of a container',
        [leaving(client), ofClient],
        delivered(ofClient, web, 64),
        { given: isolated },
      ),
      caseOf(
        'isolated allows connections to a service',
        [leaving(web), toDb.ip({ destination: serviceAddress(cast) })],
        delivered(toDb, db),
        { given: inOrder(isolated, (rig) => balance(rig, cast, [{ address: db.ip, port: 80 }])) },
      ),
      caseOf(
        'isolated denies connections to a published port',
        [leaving(web), hairpin(web)],
        'DROP_INTERNAL_NETWORK',
        { given: inOrder(isolated, (rig) => publish(rig, db)) },
      ),
      caseOf(
        'isolated denies connections through a published port',
        [leaving(client), hairpin(client)],
        'DROP_INTERNAL_NETWORK',
        { given: inOrder(isolated, (rig) => publish(rig, web)) },
      ),
    ],
    family,
    way,
  );
}
