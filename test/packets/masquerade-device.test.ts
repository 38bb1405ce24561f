/** The source address of a connection whose route moves to another device, as when a VPN comes up. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after } from 'node:test';
import { CASTS } from '../support/cast.ts';
import { leaving, packetFrom, pass, runCases } from './case.ts';
import { publish } from './published.ts';
import type { Rig } from './rig.ts';
import { mapping, masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';

for (const { bridge, family, router, uplink, web, world } of CASTS) {
  const udp = packetFrom(web, world.ip).udp();
  const byFirst = masqueraded(udp).udp({ sourcePort: OUTSIDE_PORT });
  const bySecond = byFirst.ip({ source: bridge.ip });

  const routeVia = (gateway: string): void => {
    execFileSync('ip', ['route', 'replace', world.ip, 'via', gateway]);
  };
  after(() => routeVia(router.ip));
  /** The host has two uplinks, and web has sent by the first one. */
  const opened = (rig: Rig): void => {
    onePort(rig);
    rig.maps.uplink.set(rig.ifindex('bridge'), { ip4: CASTS[0].bridge.ip, ip6: CASTS[1].bridge.ip });
    routeVia(router.ip);
    pass(rig, leaving(web), udp);
  };
  /** The connection is from a version that did not store the device, and its route prefers another address. */
  const migrated = (rig: Rig): void => {
    opened(rig);
    for (const [key, entry] of [...rig.maps.ct.entries()]) rig.maps.ct.set(key, { ...entry, natDevice: 0 });
    rig.maps.source.set(
      { prefixLength: 160, ifindex: rig.ifindex(uplink.name), destination: world.ip },
      bridge.ip,
    );
  };
  const fromPublished = udp.udp({ sourcePort: 53, destinationPort: 5000 });
  const movedFromPublished = (rig: Rig, address?: string): void => {
    opened(rig);
    publish(rig, web, address);
    pass(rig, leaving(web), fromPublished);
    routeVia(bridge.neighbour);
  };
  const sent = { where: leaving(web), packet: udp, verdict: 'redirect' } as const;

  runCases(
    [
      {
        ...sent,
        name: 'a connection that leaves by another device gets its address, and releases the former mapping',
        given: (rig) => {
          opened(rig);
          routeVia(bridge.neighbour);
        },
        becomes: bySecond,
        check: (rig) => assert.equal(mapping(rig)[0].local, bridge.ip),
      },
      {
        ...sent,
        name: 'a connection gets the first address again when its route returns',
        given: (rig) => {
          opened(rig);
          routeVia(bridge.neighbour);
          pass(rig, leaving(web), udp);
          routeVia(router.ip);
        },
        becomes: byFirst,
      },
      {
        ...sent,
        name: 'a connection from a published port gets the address of the other device',
        given: movedFromPublished,
        packet: fromPublished,
        becomes: masqueraded(fromPublished).ip({ source: bridge.ip }).udp({ sourcePort: 5353 }),
      },
      {
        ...sent,
        name: 'a connection from a port that is published on one address keeps it',
        given: (rig) => movedFromPublished(rig, uplink.ip),
        packet: fromPublished,
        becomes: masqueraded(fromPublished).udp({ sourcePort: 5353 }),
      },
      {
        ...sent,
        name: 'a migrated connection keeps its address',
        given: migrated,
        becomes: byFirst,
      },
      {
        ...sent,
        name: 'a migrated connection follows a change of the device after its first packet',
        given: (rig) => {
          migrated(rig);
          pass(rig, leaving(web), udp);
          routeVia(bridge.neighbour);
        },
        becomes: bySecond,
      },
    ],
    family,
    'direct',
  );
}
