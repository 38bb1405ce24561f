/**
 * Containers of other hosts behind the VXLAN device. Its packets have a tunnel key, which only a real device sets:
 * test/lab/span.test.ts. The direct way is in hosts.test.ts.
 */
import { IpcacheFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { arriving, entering, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import { balance, serviceAddress } from './balanced.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf, TCP } from './published.ts';
import type { Rig } from './rig.ts';

const OVERLAY = 99;
const REMOTE = 1010;

for (const cast of CASTS) {
  const { family, web, db, stranger } = cast;
  const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
  /** A container of the host 192.0.2.77 has the address, on the network of `owner`. */
  const remote =
    ({ network, groups } = web) =>
    (rig: Rig): void => {
      rig.configure({ overlay: OVERLAY });
      const flags = IpcacheFlag.IPCACHE_REMOTE;
      const entry = {
        identity: REMOTE,
        flags,
        network,
        tunnel: '192.0.2.77',
        range: 0,
        announced: 0,
        groups,
      };
      rig.maps.ipcache.set({ prefixLength: 128, address: away }, entry);
    };
  const syn = packetFrom(web, away).tcp({ sourcePort: 40000, destinationPort: 80 });

  const cases: Case[] = [
    {
      name: 'a packet to a container of another host leaves unchanged through the overlay',
      where: leaving(web),
      given: remote(),
      packet: syn,
      verdict: 'redirect',
      becomes: syn,
    },
    {
      name: 'without policy, a container of another network on another host is not reachable',
      where: leaving(stranger),
      given: remote(),
      packet: packetFrom(stranger, away).tcp({ sourcePort: 40000, destinationPort: 80 }),
      verdict: 'DROP_POLICY',
    },
    {
      name: 'policy decides on the identity of the container on the other host',
      where: leaving(web),
      given: (rig) => {
        remote()(rig);
        rig.policy(selecting(web.identity, 'egress', [{ peer: REMOTE + 1, protocol: TCP, port: 80 }]));
      },
      packet: syn,
      verdict: 'DROP_POLICY',
    },
    {
      name: 'a service can have its backend on another host',
      where: leaving(web),
      given: (rig) => {
        remote()(rig);
        balance(rig, cast, [{ address: away, port: 8080 }]);
      },
      packet: packetFrom(web, serviceAddress(cast)).tcp({
        sourcePort: 40000,
        destinationPort: 80,
      }),
      verdict: 'redirect',
      becomes: syn.tcp({ destinationPort: 8080 }),
    },
    {
      name: 'drops a packet from the tunnel whose sender is not the host of its source',
      where: { program: 'from_overlay', device: 'uplink' },
      given: remote(),
      packet: packetTo(db, away).tcp({ sourcePort: 40000, destinationPort: 80 }),
      verdict: 'DROP_FOREIGN_SENDER',
    },
    {
      name: 'drops a packet from outside with the source address of a container on another host',
      way: 'direct',
      where: arriving,
      given: (rig) => {
        remote()(rig);
        publicationOf(cast).published()(rig);
      },
      packet: publicationOf(cast).toUplink(away).tcp({ sourcePort: 40000, destinationPort: 8080 }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
    {
      name: 'drops a forwarded packet with the source address of a container on another host',
      where: entering(db),
      given: remote(),
      packet: packetTo(db, away).tcp({ sourcePort: 40000, destinationPort: 80 }),
      verdict: 'DROP_INVALID_SOURCE_IP',
    },
  ];
  runCases(cases, family);
}
