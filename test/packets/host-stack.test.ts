/** Packets to and from the host's stack. test/lab/host-stack.long.test.ts has whole connections. */
import assert from 'node:assert/strict';
import { ConfigFlag, StackTag } from '../../bpf/index.ts';
import { CASTS, NAT } from '../support/cast.ts';
import {
  arriving,
  entering,
  forwarded,
  leaving,
  packetFrom,
  packetTo,
  pass,
  runCases,
  translated,
  unwanted,
} from './case.ts';
import type { Case, Where } from './case.ts';
import { selecting } from './policy-entries.ts';
import { publicationOf } from './published.ts';
import type { Packet } from '../support/packet.ts';
import type { Rig } from './rig.ts';
import { WAY_FLAGS } from './way.ts';

const { stack: STACK, direct: DIRECT } = WAY_FLAGS;

for (const cast of CASTS) {
  const { family, uplink, host, web, db, world, bridge } = cast;
  const { published, call, callInside, reply } = publicationOf(cast);
  const request = packetFrom(web, world.ip).tcp({ sourcePort: 40000, destinationPort: 80 });
  const toBridge = packetFrom(web, bridge.neighbour).tcp();
  /** Each step sets the flags, or sends a packet. */
  const after =
    (...steps: (number | [Where, Packet])[]) =>
    (rig: Rig): void => {
      published()(rig);
      for (const step of steps)
        if (typeof step === 'number') rig.configure({ flags: step });
        else pass(rig, ...step);
    };
  const outward: Case[] = [
    {
      name: 'the stack gets a packet to the world unchanged',
      where: leaving(web),
      given: after(),
      packet: request,
      verdict: 'stack',
      events: ['verdict egress allow rule 0 L3-Only', 'trace TO_NETWORK egress'],
    },
    {
      name: 'its reply arrives, although only the accept rule of weir has let it pass',
      where: unwanted(web),
      given: after([leaving(web), request]),
      packet: packetTo(web, world.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
      verdict: 'stack',
    },
    {
      name: 'a device that the agent does not know carries traffic',
      where: leaving(web),
      given: after(),
      packet: toBridge,
      verdict: 'stack',
    },
    {
      name: 'it carries none if the uplinks are named',
      where: leaving(web),
      given: after(STACK | ConfigFlag.CONFIG_NAMED_UPLINKS),
      packet: toBridge,
      verdict: 'DROP_NO_UPLINK',
    },
    {
      name: 'a rule of the host does not lead a container to another one',
      where: { ...entering(db), from: web.name },
      given: after(),
      packet: packetTo(db, web.ip).tcp(),
      verdict: 'DROP_REDIRECTED',
    },
  ];
  const offloaded = { ...forwarded(web), priority: 0 };
  const datagram = packetTo(web, world.ip).udp({ sourcePort: 5000, destinationPort: 80 });
  const inward: Case[] = [
    ...[
      { protocol: 'TCP', first: callInside, later: callInside.tcp({ flags: 'A' }) },
      { protocol: 'UDP', first: datagram, later: datagram },
    ].flatMap(({ protocol, first, later }): Case[] => [
      {
        name: `${protocol} to a published port continues through a flowtable, which sets no tag`,
        where: offloaded,
        given: after([translated(web), first]),
        packet: later,
        verdict: 'stack',
      },
      {
        name: `${protocol} without a tag opens no connection`,
        where: offloaded,
        given: after(),
        packet: later,
        verdict: 'DROP_NOT_FORWARDED',
      },
    ]),
    {
      name: 'a SYN without a tag does not reopen a connection to a published port',
      where: offloaded,
      given: after([translated(web), callInside]),
      packet: callInside,
      verdict: 'DROP_NOT_FORWARDED',
    },
    {
      name: 'netfilter gets a packet to a published port unchanged',
      where: arriving,
      given: after(),
      packet: call,
      verdict: 'untouched',
    },
    {
      name: 'what netfilter has led to a published port is open to the world',
      where: translated(web),
      given: after(),
      packet: callInside,
      verdict: 'stack',
      events: ['verdict ingress allow rule 0 all', 'trace TO_ENDPOINT ingress'],
    },
    {
      name: 'policy applies to such a packet',
      where: translated(web),
      given(rig) {
        after()(rig);
        rig.policy(selecting(web.identity, 'ingress', [{ peer: db.identity }]));
      },
      packet: callInside,
      verdict: 'DROP_POLICY',
    },
    {
      name: 'such a client does not get the identity of the host',
      where: translated(web),
      given: after(),
      packet: callInside.ip({ source: host.ip }),
      verdict: 'DROP_HOST_MASQUERADED',
    },
    {
      name: 'the reply is left to netfilter',
      where: leaving(web),
      given: after([translated(web), callInside]),
      packet: reply,
      verdict: 'stack',
    },
    {
      name: 'the accept rule of weir opens no connection to the address of a container',
      where: unwanted(web),
      given: after(),
      packet: callInside,
      verdict: 'DROP_NOT_FORWARDED',
    },
    ...(
      [
        ["a packet that has not passed weir's tables opens no such connection", STACK, {}, false],
        ['without tables, the direct way leaves it to the policy', DIRECT, {}, true],
        [
          "the direct way does not for the class of weir's accept rule",
          DIRECT,
          { priority: StackTag.STACK_UNWANTED },
          false,
        ],
        ['the direct way does not for the mark of such a rule', DIRECT, { mark: 0x4000_0000 }, false],
        [
          'the policy decides on what the tables have accepted, whatever its mark is',
          STACK,
          { priority: StackTag.STACK_WANTED, mark: 0xffff_ffff },
          true,
        ],
      ] as const
    ).map(([name, way, fields, passes]): Case => ({
      name,
      where: { ...forwarded(web), priority: 0, ...fields },
      given: after(way),
      packet: callInside,
      verdict: passes ? 'DROP_POLICY' : 'DROP_NOT_FORWARDED',
    })),
    {
      name: 'a packet to the address of a container does not continue a connection to its published port',
      where: forwarded(web),
      given: after([translated(web), callInside]),
      packet: callInside.tcp({ flags: 'A' }),
      verdict: 'DROP_PORT_CLASH',
    },
  ];
  const data = callInside.tcp({ flags: 'A', acknowledgement: 2 }).payload('data');
  const answer = reply.tcp({ flags: 'A', acknowledgement: 5000 }).payload('data');
  const established = after([translated(web), callInside], [leaving(web), reply], [translated(web), data]);
  const revoked = (rig: Rig): void => {
    established(rig);
    rig.policy(selecting(web.identity, 'ingress', [{ peer: db.identity }]), rig.generation + 1);
  };
  const fast: Case[] = [
    {
      name: 'an open connection continues inwards',
      where: translated(web),
      given: established,
      packet: data,
      verdict: 'stack',
    },
    {
      name: 'it continues outwards, and notes what the container has acknowledged',
      where: leaving(web),
      given: established,
      packet: answer,
      verdict: 'stack',
      check: (rig) =>
        assert.deepEqual(
          [...rig.maps.ct.entries()].map(([, { expected }]) => expected),
          [5000],
        ),
    },
    {
      name: 'a new policy stops it inwards',
      where: translated(web),
      given: revoked,
      packet: data,
      verdict: 'DROP_POLICY',
    },
    { name: 'and outwards', where: leaving(web), given: revoked, packet: answer, verdict: 'DROP_POLICY' },
    {
      name: 'it does not continue on the address of the container',
      where: forwarded(web),
      given: established,
      packet: data,
      verdict: 'DROP_PORT_CLASH',
    },
    {
      name: 'it does not lead to another container',
      where: translated(db),
      given: established,
      packet: data,
      verdict: 'DROP_UNKNOWN_L3_TARGET',
    },
  ];
  const reset = packetFrom(web, world.ip).ip({ source: uplink.ip }).tcp({ sourcePort: 8080, flags: 'R' });
  const resetting = { where: { program: 'to_uplink', device: uplink.name }, given: after() } as const;
  const resets: Case[] = [
    {
      name: 'without weir’s tables, the host resets no client of a published port',
      ...resetting,
      packet: reset,
      verdict: 'DROP_STRAY_RESET',
    },
    {
      name: 'nor a masqueraded connection',
      ...resetting,
      packet: reset.tcp({ sourcePort: NAT.low }),
      verdict: 'DROP_STRAY_RESET',
    },
    {
      name: 'it still resets its own connections',
      ...resetting,
      packet: reset.tcp({ sourcePort: 22 }),
      verdict: 'untouched',
    },
    {
      name: 'it still refuses new ones',
      ...resetting,
      packet: reset.tcp({ flags: 'RA' }),
      verdict: 'untouched',
    },
    {
      name: 'with the tables, every reset leaves',
      ...resetting,
      where: { ...resetting.where, priority: StackTag.STACK_RESET },
      packet: reset,
      verdict: 'untouched',
    },
  ];
  const changed: Case[] = [
    {
      name: 'the programs translate a connection of the direct way until netfilter knows it',
      where: leaving(web),
      given: after(DIRECT, [arriving, call], ConfigFlag.CONFIG_HOST_STACK),
      packet: reply,
      verdict: 'redirect',
      becomes: reply.ip({ source: uplink.ip, ttl: 63 }).tcp({ sourcePort: 8080 }),
    },
    {
      name: 'meanwhile, a new connection is left to netfilter',
      where: arriving,
      given: after(ConfigFlag.CONFIG_HOST_STACK),
      packet: call,
      verdict: 'untouched',
    },
    {
      name: 'afterwards, the older one is too',
      where: leaving(web),
      given: after(DIRECT, [arriving, call], STACK, [translated(web), callInside]),
      packet: reply,
      verdict: 'stack',
    },
    {
      name: 'a connection of the stack stays there when the host takes the direct way',
      where: arriving,
      given: after([translated(web), callInside], DIRECT),
      packet: call.tcp({ flags: 'A' }),
      verdict: 'untouched',
    },
  ];
  runCases([...outward, ...inward, ...fast, ...resets, ...changed], family, 'stack');
}
