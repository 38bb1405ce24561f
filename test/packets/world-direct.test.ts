/** Connections with the world on the direct way: their source, their replies, and the ports that stand for them. */
import assert from 'node:assert/strict';
import { EndpointFlag } from '../../bpf/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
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
} from './case.ts';
import type { Case, Step } from './case.ts';
import { clusterOf } from './cluster.ts';
import { alter, entryHas, flagsAre, only } from './connection.ts';
import { allowingAll } from './policy-entries.ts';
import { publicationOf, publish } from './published.ts';
import type { Rig } from './rig.ts';
import { mapping, onePort, OUTSIDE_PORT } from './translation.ts';

const after = (...steps: Step[]) => ({ given: inOrder(onePort, ...steps) });

for (const cast of CASTS) {
  const { family, web, db, host, native, uplink, world, icmp } = cast;
  const { away, join } = clusterOf(cast, cast);
  const { call, callInside, reply, toUplink } = publicationOf(cast);
  const published = (rig: Rig): void => publish(rig, web);
  const routed = (rig: Rig): void => rig.place(web, { flags: EndpointFlag.ENDPOINT_ROUTED });
  const to = (address: string): Packet =>
    packetFrom(web, address).udp({ sourcePort: 53, destinationPort: 9 });
  const keeps = (what: string, address: string, outcome: 'stack' | Packet, ...steps: Step[]): Case =>
    caseOf(
      `a datagram from a published port ${what} keeps its source`,
      [leaving(web), to(address)],
      outcome,
      { ...after(published, ...steps), check: entryHas({ frontendPort: 0 }) },
    );

  const [syn, ack] = [packetFrom(web, world.ip).tcp(), packetFrom(web, world.ip).tcp({ flags: 'A' })];
  const back = { sourcePort: 80, destinationPort: 40000, flags: 'A' };
  const answer = toUplink(world.ip).tcp({ ...back, destinationPort: OUTSIDE_PORT });
  const inside = packetTo(web, world.ip).tcp(back);
  const hostError = packetTo(web, host.ip).icmp({ type: icmp.unreachable });
  const long = callInside.udp({ destinationPort: 9 }).payload(Buffer.alloc(56));
  const echo = syn.icmp({ id: 512 });

  runCases(
    [
      keeps('to a container', db.ip, delivered(to(db.ip), db)),
      keeps('to the host', host.ip, 'stack'),
      keeps('to a native CIDR', native.ip, to(native.ip).ip({ ttl: 63 })),
      keeps('to a container of another host', away, to(away), join({ ifindex: 0 })),
      keeps('of a routed container', world.ip, to(world.ip).ip({ ttl: 63 }), routed),
      keeps('in the stack', world.ip, 'stack', (rig) => rig.setWay('stack')),
      caseOf(
        'a masqueraded connection that has lost its entry gets replies without a rule for the world',
        [arriving, answer],
        delivered(inside, web),
        after([leaving(web), ack]),
      ),
      caseOf(
        'a connection that began in mid-stream gets an error without a rule for the world',
        [entering(web), hostError.quoting(ack)],
        'stack',
        after(routed, [leaving(web), ack]),
      ),
      caseOf(
        'a reply gives its mapping the timeout of the connection',
        [arriving, answer.tcp({ flags: 'RA' })],
        delivered(inside.tcp({ flags: 'RA' }), web),
        {
          ...after([leaving(web), syn]),
          check: (rig) => assert.equal(mapping(rig)[1].expires, only(rig)[1].expires),
        },
      ),
      caseOf(
        'an echo does not keep an id that is a masquerade port, which the host’s pings may have',
        [leaving(web), echo],
        echo.ip({ source: uplink.ip, ttl: 63 }).icmp({ id: OUTSIDE_PORT }),
        after(),
      ),
      caseOf(
        'the host’s error about the reply of a published port reaches the container',
        [entering(web), hostError.quoting(reply)],
        'stack',
        after(published, [arriving, call]),
      ),
      caseOf(
        'later fragments reach a routed container',
        [arriving, long.fragment(32, 32)],
        delivered(long, web).fragment(32, 32),
        after(routed, (rig) => rig.policy(allowingAll()), [arriving, long.fragment(0, 32)]),
      ),
      caseOf(
        'a datagram that the host forwards stores the address that its client uses',
        [forwarded(web), long],
        'stack',
        {
          ...after(
            (rig) => rig.place(web, { flags: EndpointFlag.ENDPOINT_MULTIHOMED }),
            (rig) => rig.policy(allowingAll()),
          ),
          check: (rig) => assert.equal([...rig.map('weir_multihome').keys()].length, 1),
        },
      ),
      caseOf(
        'a reset from outside closes no answered connection whose sequence numbers are unknown',
        [arriving, answer.tcp({ flags: 'R' })],
        delivered(inside.tcp({ flags: 'R' }), web),
        {
          ...after([leaving(web), syn], (rig) => alter(rig, { answered: 1 })),
          check: (rig) => flagsAre(rig, 0),
        },
      ),
    ],
    family,
    'direct',
  );

  const reset = reply.ip({ source: uplink.ip }).tcp({ flags: 'R' });
  const ports = {
    511: false,
    512: true,
    599: true,
    600: false,
    [NAT.low - 1]: false,
    [NAT.low]: true,
    [NAT.high]: true,
    [NAT.high + 1]: false,
  };
  runCases(
    Object.entries(ports).map(([port, isMasquerade]) =>
      caseOf(
        `the host’s reset from port ${port} ${isMasquerade ? 'is dropped as one for a masqueraded connection' : 'leaves'}`,
        [{ program: 'to_uplink', device: uplink.name }, reset.tcp({ sourcePort: Number(port) })],
        isMasquerade ? 'DROP_STRAY_RESET' : 'untouched',
      ),
    ),
    family,
    'stack',
  );
}
