import assert from 'node:assert/strict';
import { after } from 'node:test';
import { CASTS, NAT } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import { arriving, entering, leaving, packetFrom, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { publicationOf } from './published.ts';
import { sharedRig } from './rig.ts';
import type { Rig } from './rig.ts';
import { masqueraded, onePort, OUTSIDE_PORT } from './translation.ts';
import { icmpError } from './unreachable.ts';

/** MTU of the uplink, which is smaller than the containers' MTU. */
const MTU = 1300;
const SINCE: NonNullable<Case['since']> = ['5.12', 'the size in the answer of bpf_fib_lookup'];

for (const cast of CASTS) {
  const { family, unused, uplink, web, world, icmp } = cast;
  const { published, call, reply } = publicationOf(cast);
  const whole = packetFrom(web, world.ip).ip({ dontFragment: true });
  const datagram = whole.udp().payload(Buffer.alloc(1400));
  const TYPE = family === 'IPv4' ? { type: icmp.unreachable, code: 4 } : { type: 2, code: 0 };
  const UNREACHABLE = family === 'IPv4' ? { type: 3, code: 1 } : { type: 1, code: 3 };
  const narrow = (rig: Rig): void => {
    rig.setMtu(uplink.name, MTU);
    onePort(rig);
  };
  const wide = (rig: Rig): void => rig.setMtu(uplink.name, 1500);

  after(() => wide(sharedRig())); // also after a failure, for the next file

  const tooBig = (packet: Packet): Packet => icmpError(web, packet, { ...TYPE, mtu: MTU });

  /** Through the stack, Linux sends these errors. */
  function refused(name: string, packet: Packet, more: Partial<Case> = {}): Case {
    const verdict = 'DROP_FRAGMENTATION_NEEDED';
    return { name, way: 'direct', where: leaving(web), given: narrow, packet, verdict, check: wide, ...more };
  }
  const replied = { hasReply: true, since: SINCE } as const;
  const firstFragment = datagram.payload(Buffer.alloc(2900)).fragment(0, 1400);
  const longReply = reply.ip({ dontFragment: true }).tcp({ flags: 'A' }).payload(Buffer.alloc(1300));
  const segment = whole.tcp({ flags: 'A' }).payload(Buffer.alloc(1300));

  runCases(
    [
      refused('drops a datagram that is too large for the uplink and sends an ICMP error', datagram, {
        ...replied,
        becomes: tooBig(datagram),
        events: ['verdict egress allow rule 0 L3-Only', 'drop 136 egress'],
      }),
      refused('drops a segment that is too large and sends an ICMP error', segment, {
        ...replied,
        becomes: tooBig(segment),
      }),
      refused(
        'the ICMP error for a reply from a published port quotes the packet as the container sent it',
        longReply,
        {
          ...replied,
          given: (rig) => {
            narrow(rig);
            published([arriving, call])(rig);
          },
          becomes: tooBig(longReply),
        },
      ),
      refused(
        'drops an echo request that is too large and sends an ICMP error',
        whole.icmp().payload(Buffer.alloc(1400)),
        {
          ...replied,
          becomes: tooBig(whole.icmp().payload(Buffer.alloc(1400))),
        },
      ),
      {
        name: 'delivers the ICMP error to the container',
        where: entering(web),
        given: (rig) => {
          narrow(rig);
          rig.send('from_container', web.name, datagram.bytes());
        },
        packet: tooBig(datagram),
        verdict: 'stack',
        events: [],
        check: wide,
      },
      refused('checks the segment size of a GSO frame', segment, {
        ...replied,
        where: { ...leaving(web), segmentSize: 1300 },
        becomes: tooBig(segment),
      }),
      {
        name: 'forwards a GSO frame whose segments fit',
        way: 'direct',
        where: { ...leaving(web), segmentSize: 1200 },
        given: narrow,
        packet: segment,
        verdict: 'redirect',
        becomes: masqueraded(segment).tcp({ sourcePort: OUTSIDE_PORT }),
        check: wide,
      },
      refused('sends an ICMP error for the first fragment of a datagram', firstFragment, {
        ...replied,
        becomes: tooBig(firstFragment),
      }),
      refused(
        'sends no ICMP error for an ICMP error',
        whole
          .icmp({ type: icmp.unreachable, code: 3, id: 0, sequence: 0 })
          .payload(
            Buffer.concat([
              packetFrom(web, world.ip).ip({ source: world.ip, destination: web.ip }).udp().datagram(),
              Buffer.alloc(1300),
            ]),
          ),
        {
          given: (rig) => {
            narrow(rig);
            pass(
              rig,
              leaving(web),
              packetFrom(web, world.ip).udp({ sourcePort: 53, destinationPort: 40000 }),
            );
          },
        },
      ),
      {
        name: 'a connection to an address that no container has fails at once',
        where: leaving(web),
        packet: packetFrom(web, unused.ip).tcp(),
        verdict: 'DROP_STALE_OR_UNROUTABLE',
        becomes: icmpError(web, packetFrom(web, unused.ip).tcp(), UNREACHABLE),
        events: ['drop 151 egress'],
        check: (_, { events }) =>
          assert.equal(events[0]?.destinationIdentity, 0, 'the destination is not the world'),
      },
      {
        name: 'sends no ICMP error for an ICMP error to such an address',
        where: leaving(web),
        packet: packetFrom(web, unused.ip)
          .icmp({ type: icmp.unreachable, code: 3, id: 0, sequence: 0 })
          .quoting(packetFrom(web, unused.ip).ip({ source: unused.ip, destination: web.ip }).udp()),
        verdict: 'DROP_STALE_OR_UNROUTABLE',
        hasReply: false,
      },
      {
        name: 'sends no ICMP error for a packet that policy denies',
        where: leaving(web),
        given: (rig) => rig.policy([]),
        packet: packetFrom(web, world.ip).tcp(),
        verdict: 'DROP_POLICY',
      },
      refused('sends no ICMP error on a network without gateway', datagram, {
        given: (rig) => {
          narrow(rig);
          rig.place(web, {}, { gateway4: '0.0.0.0', gateway6: '::' });
        },
      }),
    ],
    family,
  );

  if (family === 'IPv4') {
    const large = packetFrom(web, world.ip).udp().payload(Buffer.alloc(1400));
    runCases(
      [
        {
          name: 'leaves a datagram that may be fragmented to the stack, after its translation',
          way: 'direct',
          where: leaving(web),
          given: narrow,
          packet: large.udp({ sourcePort: NAT.low }),
          verdict: 'redirect',
          becomes: large
            .udp({ sourcePort: NAT.low })
            .ip({ source: uplink.ip })
            .ethernet({ destination: '00:00:00:00:00:00' }),
          check: wide,
        },
      ],
      family,
    );
  }
}
