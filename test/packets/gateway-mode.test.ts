/** Gateway modes, trusted devices and the masquerade address of a subnet. */
import { GatewayMode } from '../../bpf/index.ts';
import type { SubnetOptions } from '../../bpf/index.ts';
import { arriving, entering, forwarded, leaving, packetFrom, packetTo, runCases } from './case.ts';
import { entranceOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { onePort, OUTSIDE_PORT } from './translation.ts';
import { CASTS_ON_WAYS } from './way.ts';

const { GATEWAY_NAT, GATEWAY_ROUTED, GATEWAY_UNPROTECTED, GATEWAY_ISOLATED } = GatewayMode;

for (const [cast, way] of CASTS_ON_WAYS) {
  const { family, web, world, host, uplink } = cast;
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
    ],
    family,
    way,
  );
}
