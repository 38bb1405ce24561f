import { TraceLevel } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { ipBytes, macBytes, Packet } from '../support/packet.ts';
import { entering, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import { hopMac } from './next-hop.ts';

const { db, host, router, web, webBack, unused } = CASTS[1];
const SOLICITATION = 135;
const ADVERTISEMENT = 136;
const SOURCE_MAC = 1;
const TARGET_MAC = 2;
/** Router, solicited, override. */
const ANSWER_FLAGS = 0xe000;
const LINK_LOCAL = 'fe80::42:aff:fed2:a';
const ALL_NODES = 'ff02::1';

const option = (type: number, mac: string): Buffer => Buffer.concat([Buffer.from([type, 1]), macBytes(mac)]);

/** The solicited-node multicast address (RFC 4291 section 2.7.1), and its MAC. */
function solicited(target: string): { ip: string; mac: string } {
  const [a = 0, b = 0, c = 0] = ipBytes(target).subarray(13);
  const hex = (byte: number): string => byte.toString(16).padStart(2, '0');
  return { ip: `ff02::1:ff${hex(a)}:${hex(b)}${hex(c)}`, mac: `33:33:ff:${hex(a)}:${hex(b)}:${hex(c)}` };
}

function message(type: number, target: string, options: Buffer, flags = 0): (packet: Packet) => Packet {
  const payload = Buffer.concat([ipBytes(target), options]);
  return (packet) => packet.ip({ ttl: 255 }).icmp({ type, code: 0, id: flags, sequence: 0 }).payload(payload);
}

/** A neighbour solicitation of a container. */
function ask(target: string, options: Buffer = option(SOURCE_MAC, web.mac)): Packet {
  const group = solicited(target);
  const framed = packetFrom(web, group.ip).ethernet({ destination: group.mac });
  return message(SOLICITATION, target, options)(framed);
}

/** The gateway's reply to a solicitation from `sender`. */
function reply(sender: string, gateway: string = web.gateway, mac = web.gatewayMac): Packet {
  const framed = new Packet().ethernet({ source: web.gatewayMac, destination: web.mac });
  const from = framed.ip({ source: gateway, destination: sender });
  return message(ADVERTISEMENT, gateway, option(TARGET_MAC, mac), ANSWER_FLAGS)(from);
}

/** An unsolicited neighbour advertisement of a container. */
function announce(target: string, mac = web.mac): Packet {
  const framed = packetFrom(web, ALL_NODES).ethernet({ destination: '33:33:00:00:00:01' });
  return message(ADVERTISEMENT, target, option(TARGET_MAC, mac), 0x2000)(framed);
}

const request = ask(web.gateway);
const CHOSEN = 'fd00:210::fe';
const chosen: Partial<Case> = { given: (rig) => rig.place(web, {}, { gateway6: CHOSEN }) };

function replied(name: string, packet: Packet, becomes: Packet, more: Partial<Case> = {}): Case {
  return { name, where: leaving(web), packet, verdict: 'reply', becomes, events: [], ...more };
}
function refused(name: string, packet: Packet, verdict: Case['verdict'], more: Partial<Case> = {}): Case {
  return { name, where: leaving(web), packet, verdict, ...more };
}
/** A packet that is counted, but not logged. */
const quiet = (name: string, packet: Packet): Case => refused(name, packet, 'DROP_MULTICAST', { events: [] });

runCases([
  replied('answers a solicitation for the gateway with the MAC of the host side', request, reply(web.ip)),
  replied(
    'answers a solicitation for the host with the MAC of the host side',
    ask(host.ip),
    reply(web.ip, host.ip),
  ),
  refused(
    'does not answer for fe80:0:0:1::1 as for the gateway',
    ask('fe80:0:0:1::1'),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  {
    name: 'drops a solicitation to the container with the address of the gateway',
    where: entering(web),
    packet: reply(web.ip).icmp({ type: SOLICITATION }),
    verdict: 'DROP_FORBIDDEN_ICMP6',
  },
  replied(
    'answers a solicitation from a link-local address',
    request.ip({ source: LINK_LOCAL }),
    reply(LINK_LOCAL),
  ),
  replied(
    'answers a solicitation from another address of the container',
    request.ip({ source: webBack.ip }),
    reply(webBack.ip),
  ),
  replied(
    'answers a unicast solicitation to the gateway',
    request.ip({ destination: web.gateway }).ethernet({ destination: web.gatewayMac }),
    reply(web.ip),
  ),
  replied('answers for a user-defined gateway', ask(CHOSEN), reply(web.ip, CHOSEN), chosen),
  replied('answers for fe80::1 on a network with a user-defined gateway', request, reply(web.ip), chosen),
  refused(
    'drops an advertisement for fe80::1 on a network with a user-defined gateway',
    announce(web.gateway),
    'DROP_INVALID_SOURCE_IP',
    chosen,
  ),
  replied('answers a solicitation without a MAC option', ask(web.gateway, Buffer.alloc(0)), reply(web.ip)),
  replied(
    'answers a solicitation with further options',
    ask(web.gateway, Buffer.concat([option(SOURCE_MAC, web.mac), option(14, web.mac)])),
    reply(web.ip),
  ),
  {
    name: 'delivers the advertisement for the gateway to the container',
    where: entering(web),
    packet: reply(web.ip),
    verdict: 'untouched',
    events: [],
  },
  {
    name: 'delivers the advertisement for another endpoint to the container',
    where: entering(web),
    packet: reply(web.ip, db.ip),
    verdict: 'untouched',
    events: [],
  },
  refused(
    'drops an advertisement to the container for its own address',
    reply(web.ip, webBack.ip),
    'DROP_FORBIDDEN_ICMP6',
    { where: entering(web) },
  ),
  refused(
    'drops an advertisement that a router forwarded',
    reply(web.ip).ip({ ttl: 254 }),
    'DROP_FORBIDDEN_ICMP6',
    {
      where: entering(web),
    },
  ),
  replied('answers a solicitation for another endpoint', ask(db.ip), reply(web.ip, db.ip, hopMac(db.ip))),
  replied(
    'answers a solicitation for an unused address',
    ask(unused.ip),
    reply(web.ip, unused.ip, hopMac(unused.ip)),
  ),
  refused(
    'does not answer for another address of the same container',
    ask(webBack.ip),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused(
    'does not answer for the link-local address of another endpoint',
    ask(LINK_LOCAL),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused('does not answer for an IPv4-mapped address', ask('::ffff:10.210.0.11'), 'DROP_UNKNOWN_L3_TARGET'),
  refused('does not answer for a gateway on a network without one', request, 'DROP_UNKNOWN_L3_TARGET', {
    given: (rig) => rig.place(web, {}, { gateway6: '::' }),
  }),
  refused('does not answer for :: on a network without a gateway', ask('::'), 'DROP_UNKNOWN_L3_TARGET', {
    given: (rig) => rig.place(web, {}, { gateway6: '::' }),
  }),
  quiet(
    'does not answer duplicate address detection for the container’s address',
    ask(web.ip, Buffer.alloc(0)).ip({ source: '::' }),
  ),
  quiet(
    'does not answer duplicate address detection for an address in use',
    ask(db.ip, Buffer.alloc(0)).ip({ source: '::' }),
  ),
  refused(
    'drops a solicitation with the source address of another container',
    request.ip({ source: db.ip }),
    'DROP_INVALID_SOURCE_IP',
  ),
  refused(
    'drops a solicitation with an unused source address',
    request.ip({ source: unused.ip }),
    'DROP_SOURCE_NOT_NAMED',
  ),
  refused(
    'drops a solicitation with the source address of the gateway',
    request.ip({ source: web.gateway }),
    'DROP_INVALID_SOURCE_IP',
  ),
  refused(
    'drops a solicitation with another Ethernet source',
    request.ethernet({ source: db.mac }),
    'DROP_INVALID_SOURCE_MAC',
  ),
  refused(
    'drops a solicitation with another MAC in its option',
    ask(web.gateway, option(SOURCE_MAC, db.mac)),
    'DROP_INVALID_SOURCE_MAC',
  ),
  refused('drops a solicitation that a router forwarded', request.ip({ ttl: 254 }), 'DROP_INVALID'),
  refused('drops a solicitation with a code', request.icmp({ code: 1 }), 'DROP_INVALID'),
  refused('drops a solicitation without a target', request.payload(Buffer.alloc(8)), 'DROP_INVALID'),
  refused('drops a solicitation with a fragment header', request.fragment(0, 32), 'DROP_INVALID'),
  quiet('does not forward an advertisement of the container’s own address', announce(web.ip)),
  quiet('does not forward an advertisement of a link-local address', announce(LINK_LOCAL)),
  refused(
    'drops a neighbour advertisement for the address of the gateway',
    announce(web.gateway),
    'DROP_INVALID_SOURCE_IP',
  ),
  refused(
    'drops a neighbour advertisement for the address of another container',
    announce(db.ip),
    'DROP_INVALID_SOURCE_IP',
  ),
  refused(
    'drops a neighbour advertisement with the MAC of another container',
    announce(web.ip, db.mac),
    'DROP_INVALID_SOURCE_MAC',
  ),
  refused(
    'drops an advertisement to another endpoint',
    announce(web.ip).ip({ destination: db.ip }).ethernet({ destination: web.gatewayMac }),
    'DROP_FORBIDDEN_ICMP6',
  ),
  ...[134, 137].map((type) =>
    refused(
      `drops router messages of type ${type} from a container`,
      announce(web.ip).icmp({ type }),
      'DROP_FORBIDDEN_ICMP6',
      {
        events: ['drop 176 egress'],
      },
    ),
  ),
  ...[133, 134, 137, 130, 143, 138, 141, 149, 151].map((type) =>
    refused(
      `drops a message of type ${type} to another endpoint`,
      packetFrom(web, db.ip).icmp({ type }),
      'DROP_FORBIDDEN_ICMP6',
    ),
  ),
  refused(
    'drops a router advertisement to a container',
    packetTo(web, router.ip).icmp({ type: 134 }),
    'DROP_FORBIDDEN_ICMP6',
    {
      where: entering(web),
    },
  ),
  quiet('does not forward a router solicitation', announce(web.ip).icmp({ type: 133 })),
  quiet(
    'does not forward a multicast listener report',
    packetFrom(web, 'ff02::16')
      .ip({ options: Buffer.from([58, 0, 5, 2, 0, 0, 1, 0]) })
      .icmp({ type: 143 }),
  ),
  quiet('does not forward other multicast', packetFrom(web, 'ff02::fb').udp({ destinationPort: 5353 })),
  quiet('does not forward multicast with global scope', packetFrom(web, 'ff0e::fb').icmp()),
  refused('logs multicast at trace level maximum', packetFrom(web, 'ff02::fb').udp(), 'DROP_MULTICAST', {
    given: (rig) => rig.configure({ traceLevel: TraceLevel.TRACE_MAX }),
    events: ['drop 201 egress'],
  }),
  {
    name: 'does not forward multicast of the host to a container',
    where: entering(web),
    packet: packetTo(web, host.ip).ip({ destination: 'ff02::16' }).icmp({ type: 143 }),
    verdict: 'DROP_MULTICAST',
    events: [],
  },
]);
