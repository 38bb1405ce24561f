/** Masquerading of tunnels without ports. */
import assert from 'node:assert/strict';
import { ConfigFlag, DropReason } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { arriving, delivered, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import { publicationOf } from './published.ts';
import type { Rig } from './rig.ts';
import { masqueraded } from './translation.ts';

const GRE = 47;
const PROTOCOLS = { GRE, ESP: 50, 'IP in IP': 4, 'IPv6 in IP': 41, L2TP: 115 };
const REMOTE_NODE = 6;
const DATA = '01234567';

for (const cast of CASTS) {
  const { family, web, db, world, router } = cast;
  const expired = { type: family === 'IPv4' ? 11 : 3, code: 0 };
  const { toUplink } = publicationOf(cast);
  const out = (protocol = GRE, from = web) => packetFrom(from, world.ip).ip({ protocol }).payload(DATA);
  const back = (protocol = GRE) => toUplink(world.ip).ip({ protocol }).payload(DATA);
  const inside = (protocol = GRE) => delivered(packetTo(web, world.ip).ip({ protocol }).payload(DATA), web);
  const open = (rig: Rig): void => pass(rig, leaving(web), out());
  const reserve = (rig: Rig): void => rig.maps.hostTunnel.set(GRE, 1);

  for (const [name, protocol] of Object.entries(PROTOCOLS))
    runCases(
      [
        {
          name: `masquerades ${name}`,
          where: leaving(web),
          packet: out(protocol),
          verdict: 'redirect',
          becomes: masqueraded(out(protocol)),
        },
        {
          name: `delivers the reply to ${name}`,
          where: arriving,
          given: (rig) => pass(rig, leaving(web), out(protocol)),
          packet: back(protocol),
          verdict: 'redirect',
          becomes: inside(protocol),
        },
      ],
      family,
      'direct',
    );

  runCases(
    [
      {
        name: 'restores the quoted packet in an ICMP error for GRE',
        where: arriving,
        given: open,
        packet: toUplink(router.ip).icmp(expired).quoting(masqueraded(out())),
        verdict: 'redirect',
        becomes: delivered(
          packetTo(web, router.ip)
            .icmp(expired)
            .quoting(out().ip({ ttl: 63 })),
          web,
        ),
      },
      {
        name: 'the connection has the address of its mapping, which is deleted with it',
        where: leaving(web),
        packet: out(),
        verdict: 'redirect',
        becomes: masqueraded(out()),
        check: (rig) =>
          assert.deepEqual(
            [...rig.maps.ct.entries()].map(([, { natAddress }]) => natAddress),
            [cast.uplink.ip],
          ),
      },
      {
        name: 'a second container does not get the tunnel of the first one',
        where: arriving,
        given: (rig) => {
          open(rig);
          const { events } = rig.send('from_container', db.name, out(GRE, db).bytes());
          assert.equal(events.at(-1)?.reason, DropReason.DROP_TUNNEL_IN_USE);
        },
        packet: back(),
        verdict: 'redirect',
        becomes: inside(),
      },
      {
        name: 'drops GRE of a container if the host has such a tunnel',
        where: leaving(web),
        given: reserve,
        packet: out(),
        verdict: 'DROP_TUNNEL_IN_USE',
        becomes: out().ip({ ttl: 63 }),
      },
      {
        name: 'a new tunnel of the host gets its packets although a container has used the protocol',
        where: arriving,
        given: (rig) => {
          open(rig);
          reserve(rig);
        },
        packet: back(),
        verdict: 'untouched',
      },
      {
        name: 'leaves another protocol of the same remote end to the host',
        where: arriving,
        given: open,
        packet: back(PROTOCOLS.ESP),
        verdict: 'untouched',
      },
      {
        name: 'drops GRE to another host of the cluster',
        where: leaving(web),
        given: (rig) => {
          rig.prefix(world.ip, REMOTE_NODE);
          rig.setFlags(ConfigFlag.CONFIG_AUDIT);
        },
        packet: out(),
        verdict: 'DROP_FOREIGN_SENDER',
        becomes: out().ip({ ttl: 63 }),
      },
    ],
    family,
    'direct',
  );
}
