import { db, host, unused, web, world } from '../support/cast.ts';
import type { Packet } from '../support/packet.ts';
import type { Case } from './case.ts';
import { arriving, delivered, entering, leaving, packetFrom, packetTo, runCases } from './case.ts';

const toDb = packetFrom(web, db.ip);
const tcp = toDb.tcp();
const NOP = Buffer.from([1, 1, 1, 1]);

/** A frame of web that is dropped. */
function refused(name: string, packet: Packet | Buffer, verdict: Case['verdict']): Case {
  return { name, where: leaving(web), packet, verdict };
}

const PADDING = Buffer.alloc(18);
const padded = (packet: Packet): Buffer => Buffer.concat([packet.bytes(), PADDING]);

runCases([
  refused(
    'drops an IPv4 packet in a frame with the IPv6 EtherType',
    tcp.ethernet({ type: 0x86dd }),
    'DROP_INVALID',
  ),
  refused('drops a frame of an unknown protocol', toDb.ethernet({ type: 0x88cc }), 'DROP_UNSUPPORTED_L3'),
  {
    name: 'drops a frame of an unknown protocol to a container',
    where: entering(web),
    packet: packetTo(web, host.ip).tcp().ethernet({ type: 0x88cc }),
    verdict: 'DROP_UNSUPPORTED_L3',
  },
  refused('drops a frame with a VLAN tag', tcp.ethernet({ type: 0x8100 }), 'DROP_UNSUPPORTED_L3'),
  refused('drops a packet with IP version 5', tcp.ip({ version: 5 }), 'DROP_INVALID'),
  refused('drops a packet with an IP header length below 20', tcp.ip({ headerLength: 16 }), 'DROP_INVALID'),
  refused(
    'drops a packet with a total length beyond the frame',
    tcp.ip({ totalLength: 1000 }),
    'DROP_INVALID',
  ),
  refused(
    'drops a packet with a total length below the header length',
    tcp.ip({ totalLength: 19 }),
    'DROP_INVALID',
  ),
  refused(
    'drops a packet with total length zero in a frame of normal size',
    tcp.ip({ totalLength: 0 }),
    'DROP_INVALID',
  ),
  refused(
    'drops a packet with IP options, with its own drop reason',
    tcp.ip({ options: NOP }),
    'DROP_IP_OPTIONS',
  ),
  refused(
    'drops a packet with an IP header length beyond the frame',
    tcp.ip({ headerLength: 60 }),
    'DROP_IP_OPTIONS',
  ),
  refused('drops a truncated TCP header', tcp.bytes().subarray(0, 50), 'DROP_INVALID'),
  refused(
    'drops a TCP header that the IP length truncates',
    tcp.ip({ totalLength: 39 }),
    'DROP_CT_INVALID_HEADER',
  ),
  refused(
    'drops a TCP header with a length below 20',
    toDb.tcp({ headerLength: 16 }),
    'DROP_CT_INVALID_HEADER',
  ),
  refused(
    'drops a TCP header with a length beyond the packet',
    toDb.tcp({ headerLength: 24 }),
    'DROP_CT_INVALID_HEADER',
  ),
  refused('drops TCP without flags', toDb.tcp({ flags: '' }), 'DROP_INVALID'),
  refused('drops SYN with FIN', toDb.tcp({ flags: 'SF' }), 'DROP_INVALID'),
  refused('drops SYN with RST', toDb.tcp({ flags: 'SR' }), 'DROP_INVALID'),
  refused('drops a truncated UDP header', toDb.udp().ip({ totalLength: 27 }), 'DROP_CT_INVALID_HEADER'),
  refused('drops a truncated ICMP header', toDb.icmp().ip({ totalLength: 27 }), 'DROP_CT_INVALID_HEADER'),
  refused('drops a truncated SCTP header', toDb.sctp().ip({ totalLength: 31 }), 'DROP_CT_INVALID_HEADER'),
  refused('drops IGMP', toDb.ip({ protocol: 2 }).payload('01234567'), 'DROP_UNKNOWN_L4'),
  refused('drops an unknown protocol', toDb.ip({ protocol: 99 }).payload('01234567'), 'DROP_UNKNOWN_L4'),
  refused('drops a packet whose TTL expires', tcp.ip({ ttl: 1 }), 'DROP_TTL_EXCEEDED'),
  refused('drops a packet with TTL 0', tcp.ip({ ttl: 0 }), 'DROP_TTL_EXCEEDED'),
  refused(
    'drops a packet to an IPv4 multicast address',
    packetFrom(web, '224.0.0.251').udp(),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused(
    'drops a packet to the IPv4 broadcast address',
    packetFrom(web, '255.255.255.255').udp(),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused(
    'drops a packet to a class E address',
    packetFrom(web, '240.0.0.1').udp(),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused(
    'drops a packet to a loopback address',
    packetFrom(web, '127.0.0.1').udp(),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused('drops a packet to 0.0.0.0', packetFrom(web, '0.0.0.0').udp(), 'DROP_UNKNOWN_L3_TARGET'),
  refused(
    'drops a packet to a gateway address that the host does not have',
    packetFrom(web, web.gateway).icmp(),
    'DROP_UNKNOWN_L3_TARGET',
  ),
  refused(
    'drops a packet to an unused address of the cluster',
    packetFrom(web, unused.ip).tcp(),
    'DROP_STALE_OR_UNROUTABLE',
  ),
  {
    name: 'keeps padding after the IP packet',
    where: leaving(web),
    packet: padded(toDb.udp()),
    verdict: 'redirect',
    becomes: padded(delivered(toDb.udp(), db)),
  },
  {
    name: 'drops everything without a policy',
    where: leaving(web),
    given: (rig) => rig.configure({ generation: 0 }),
    packet: tcp,
    verdict: 'DROP_POLICY',
  },
  {
    name: 'forwards SCTP without changing its checksum',
    where: leaving(web),
    packet: toDb.sctp().payload('data'),
    verdict: 'redirect',
    becomes: delivered(toDb.sctp().payload('data'), db),
  },
  {
    name: 'updates the header checksum with a carry when decrementing the TTL',
    where: leaving(web),
    packet: tcp.ip({ id: wrappingId() }),
    verdict: 'redirect',
    becomes: delivered(tcp.ip({ id: wrappingId() }), db),
  },
  ...[2, 3, 254, 255].map((ttl): Case => ({
    name: `decrements a TTL of ${ttl} to ${ttl - 1}`,
    where: leaving(web),
    packet: tcp.ip({ ttl }),
    verdict: 'redirect',
    becomes: delivered(tcp, db, ttl - 1),
  })),
  {
    name: 'leaves malformed packets on the uplink to the host',
    where: arriving,
    packet: packetTo(web, world.ip).ip({ options: NOP }).tcp(),
    verdict: 'untouched',
    events: [],
  },
]);

/** An IP id for which the header checksum is at least 0xff00, so that adding 0x0100 carries over. */
function wrappingId(): number {
  for (let id = 0; id < 0x10000; id += 0x80) {
    if (tcp.ip({ id }).bytes().readUInt16BE(24) >= 0xff00) return id;
  }
  throw new Error('no such id');
}
