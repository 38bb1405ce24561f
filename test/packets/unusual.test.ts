/** Valid and invalid packets at the edges of the parser: very large ones, odd addresses, and odd ICMP messages. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testRun } from '../../base/kernel/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { caseOf, delivered, inOrder, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import { connectionOf } from './connection.ts';
import { sharedRig } from './rig.ts';

const [TCP, UDP] = [6, 17];
const METRIC_LOST = 255;
const HUGE = Buffer.alloc(66_000);
const LARGE_FRAMES: Partial<Case> = { since: ['6.19', 'test runs with more than a page'] };

for (const cast of CASTS) {
  const { family, web, db, unused, headerSize, icmp } = cast;
  const { syn, ack, reply, request } = connectionOf(cast);
  /** The IP header has the length 0. */
  const noLength = { totalLength: family === 'IPv4' ? 0 : headerSize };
  const segment = packetFrom(web, db.ip)
    .ip({ ...noLength, protocol: TCP })
    .payload(Buffer.concat([ack.datagram().subarray(headerSize), HUGE]));
  const connect = inOrder([leaving(web), syn], [leaving(db), reply], [leaving(web), ack]);
  const flow = request.udp({ destinationPort: 9 }).payload(Buffer.alloc(56));
  const error = packetFrom(db, web.ip).icmp({ type: icmp.unreachable }).quoting(flow);
  const cutError = error.ip({ totalLength: error.datagram().length - 1 });
  runCases(
    [
      caseOf(
        'forwards a segment of more than 64 KiB',
        [leaving(web), segment],
        delivered(segment, db),
        LARGE_FRAMES,
      ),
      caseOf(
        'forwards a segment of more than 64 KiB on an open connection',
        [leaving(web), segment],
        delivered(segment, db),
        { ...LARGE_FRAMES, given: connect },
      ),
      caseOf(
        'drops a segment of normal size without a length on an open connection',
        [leaving(web), ack.ip(noLength)],
        'DROP_INVALID',
        { given: connect },
      ),
      caseOf(
        'drops an ICMP error whose quoted ports are in the padding',
        [leaving(db), cutError],
        'DROP_CT_INVALID_HEADER',
        { given: inOrder([leaving(web), flow]) },
      ),
      caseOf(
        'a later fragment to a removed container gets no ICMP error',
        [leaving(web), flow.fragment(32, 32)],
        'DROP_STALE_OR_UNROUTABLE',
        {
          given: inOrder([leaving(web), flow.fragment(0, 32)], (rig) => rig.maps.endpoint.delete(db.ip)),
          hasReply: false,
        },
      ),
      caseOf(
        'a container without a gateway gets no ICMP error',
        [leaving(web), syn.ip({ destination: unused.ip })],
        'DROP_STALE_OR_UNROUTABLE',
        {
          given: (rig) => rig.place(web, {}, { gateway4: '0.0.0.0', gateway6: '::' }),
          hasReply: false,
        },
      ),
      caseOf(
        'a container with egress rules sends a packet with a complete checksum without a detour',
        [leaving(web), syn],
        delivered(syn, db),
        {
          given: (rig) => rig.maps.checksum.set(rig.ifindex(web.name), rig.ifindex('bridge')),
        },
      ),
      caseOf(
        'the checksum guard returns no packet that it has not taken from a container',
        [{ program: 'from_checksum', device: 'bridge' }, syn],
        'discarded',
      ),
    ],
    family,
  );
}

const { web, db, unused } = CASTS[1];
const { ack, request } = connectionOf(CASTS[1]);

/** Returns a segment with the hop-by-hop header of a jumbo payload, in which some bytes may be changed. */
function jumbo(change: Record<number, number> = {}): Packet {
  const options = Buffer.from([TCP, 0, 0xc2, 4, 0, 0, 0, 0]);
  options.writeUInt32BE(8 + 20 + HUGE.length, 4);
  return ack.ip({ totalLength: 40, options: Object.assign(options, change) }).payload(HUGE);
}

const WRONG_JUMBOS = {
  'another protocol': { 0: UDP },
  'further options': { 1: 1 },
  'another option': { 2: 0xc3 },
  'another length of the option': { 3: 2 },
  'another length of the payload': { 7: 0 },
};
const quotingMapped = packetFrom(db, web.ip)
  .icmp({ type: 1 })
  .payload(request.datagram().fill(0, 8, 18).fill(0xff, 18, 20));
const arp = new Packet()
  .ethernet({ source: web.mac, destination: web.gatewayMac })
  .arp({ senderMac: web.mac, senderIp: web.ip4, targetIp: db.ip4 });

runCases([
  caseOf('forwards a jumbo payload', [leaving(web), jumbo()], delivered(jumbo(), db), LARGE_FRAMES),
  ...Object.entries(WRONG_JUMBOS).map(([what, change]) =>
    caseOf(
      `drops a jumbo payload with ${what}`,
      [leaving(web), jumbo(change)],
      'DROP_INVALID_EXTENSION_HEADER',
      LARGE_FRAMES,
    ),
  ),
  caseOf(
    'drops an IPv6 datagram of more than 64 KiB',
    [leaving(web), ack.ip({ totalLength: 40, protocol: UDP }).payload(HUGE)],
    'DROP_INVALID',
    LARGE_FRAMES,
  ),
  caseOf(
    'drops an ICMPv6 message of type 0',
    [leaving(web), request.icmp({ type: 0 })],
    'DROP_UNKNOWN_ICMP6_TYPE',
  ),
  caseOf(
    'drops an ICMPv6 error that quotes an IPv4-mapped source',
    [leaving(db), quotingMapped],
    'DROP_CT_INVALID_HEADER',
  ),
  caseOf(
    'an atomic fragment to an unused address gets no ICMP error',
    [leaving(web), request.ip({ destination: unused.ip }).fragment(0, 8)],
    'DROP_STALE_OR_UNROUTABLE',
    { hasReply: false },
  ),
  caseOf(
    'an IPv6 address beside ::/96 belongs to the world',
    [leaving(web), ack.ip({ destination: '::1:0:1' })],
    'stack',
    { way: 'stack' },
  ),
  caseOf(
    'a source with only its third word set is not unspecified',
    [leaving(web), ack.ip({ source: '::1:0:0' })],
    delivered(ack.ip({ source: '::1:0:0' }), db),
    { given: (rig) => rig.place(web, {}, { ip6: '::1:0:0' }) },
  ),
  caseOf(
    'drops an ARP request with another length of addresses',
    [leaving(web), arp.bytes().fill(16, 19, 20)],
    'DROP_INVALID',
  ),
]);

test('counts the events for which the ring has no room', () => {
  const rig = sharedRig();
  const [repeat, before] = [40_000, rig.metric(METRIC_LOST, 0).packets];
  const context = { ifindex: rig.ifindex(web.name) };
  testRun(rig.programFd('from_container'), { data: packetTo(web, db.ip).tcp().bytes(), context, repeat });
  const lost = Number(rig.metric(METRIC_LOST, 0).packets - before);
  assert.ok(lost > 0);
  assert.equal(rig.events().length + lost, repeat);
});
