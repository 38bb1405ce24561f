import assert from 'node:assert/strict';
import { CtFlag, TraceLevel } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { NO_MAC } from '../support/packet.ts';
import type { Packet } from '../support/packet.ts';
import { delivered, leaving, packetFrom, packetTo, pass, entering, runCases } from './case.ts';
import type { Case } from './case.ts';
import { isolation, PEER_ANY, selecting } from './policy-entries.ts';
import type { Rig } from './rig.ts';

for (const { family, client, db, host, stranger, uplink, web, webBack, world, headerSize } of CASTS) {
  /**
   * Packets of established connections use the fast path. Unusual packets, and packets after a change, must be
   * handled as if they took the slow path.
   */
  const OPTIONS = family === 'IPv4' ? 'DROP_IP_OPTIONS' : 'DROP_INVALID_EXTENSION_HEADER';
  const syn = packetFrom(web, db.ip).tcp();
  const ack = syn.tcp({ flags: 'A' }).payload('data');
  const back = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const request = packetFrom(web, db.ip).udp().payload('a question of some length');
  const response = packetFrom(db, web.ip)
    .udp({ sourcePort: 53, destinationPort: 40000 })
    .payload('and an answer to it');

  /** IP options that look like the ports, and a sequence number that looks like TCP length and flags. */
  function disguisedOptions(): Packet {
    const ports = Buffer.alloc(8);
    ports.writeUInt16BE(40000);
    ports.writeUInt16BE(80, 2);
    return ack.ip({ options: ports }).tcp({ sequence: 0x5010_0000 });
  }

  /** A fragment whose content looks like a segment of the connection. */
  function disguisedFragment(): Packet {
    const segment = ack.datagram().subarray(headerSize);
    return ack.payload(Buffer.concat([Buffer.alloc(20), segment])).fragment(40, segment.length);
  }

  function connected(rig: Rig): void {
    pass(rig, leaving(web), syn);
    pass(rig, leaving(db), back);
    pass(rig, leaving(web), ack);
  }

  const then =
    (change: (rig: Rig) => void): ((rig: Rig) => void) =>
    (rig) => {
      connected(rig);
      change(rig);
    };

  /** Changes the connection into one through a published port. */
  function published(rig: Rig): void {
    connected(rig);
    const none = { ifindex: 0, mac: NO_MAC, gatewayMac: NO_MAC };
    for (const [key, entry] of [...rig.maps.ct.entries()]) {
      const flags = entry.flags | CtFlag.CT_SERVICE;
      const frontend = { frontend: uplink.ip, frontendPort: 8080 };
      rig.maps.ct.set(key, { ...entry, ...frontend, flags, low: none, high: none });
    }
  }

  function expires(rig: Rig): number | undefined {
    return [...rig.maps.ct.entries()][0]?.[1].expires;
  }

  /** A packet of web on an established connection. */
  function midway(name: string, packet: Packet, verdict: Case['verdict'], more: Partial<Case> = {}): Case {
    return { name, where: leaving(web), given: connected, packet, verdict, ...more };
  }
  const passes = (name: string, packet: Packet, more: Partial<Case> = {}): Case =>
    midway(name, packet, 'redirect', { becomes: delivered(packet, db), ...more });

  runCases(
    [
      passes('forwards a segment without an event', ack, { events: [] }),
      passes('forwards a segment with TCP options', ack.tcp({ headerLength: 24 }), { events: [] }),
      {
        name: 'forwards a segment of the responder',
        where: leaving(db),
        given: connected,
        packet: back.tcp({ flags: 'PA' }).payload('answer'),
        verdict: 'redirect',
        becomes: delivered(back.tcp({ flags: 'PA' }).payload('answer'), web),
        events: [],
      },
      {
        name: 'forwards a further datagram of a flow',
        where: leaving(web),
        given: (rig) => {
          pass(rig, leaving(web), request);
          pass(rig, leaving(db), response);
        },
        packet: request,
        verdict: 'redirect',
        becomes: delivered(request, db),
        events: [],
      },
      {
        name: 'keeps a UDP checksum of zero',
        where: leaving(web),
        given: (rig) => pass(rig, leaving(web), request),
        packet: request.udp({ checksum: 0 }),
        verdict: 'redirect',
        becomes: delivered(request.udp({ checksum: 0 }), db),
      },
      {
        name: 'the first reply emits a trace',
        where: leaving(db),
        given: (rig) => pass(rig, leaving(web), request),
        packet: response,
        verdict: 'redirect',
        becomes: delivered(response, web),
        events: ['trace TO_ENDPOINT egress'],
      },
      passes('a FIN emits a trace', ack.tcp({ flags: 'FA' }), { events: ['trace TO_ENDPOINT egress'] }),
      passes('forwards a segment after a FIN', ack, {
        given: then((rig) => pass(rig, leaving(web), ack.tcp({ flags: 'FA' }))),
        check: (rig) => assert.ok((expires(rig) ?? 0) > 0),
      }),
      passes('emits an event for every packet at trace level maximum', ack, {
        given: then((rig) => rig.configure({ traceLevel: TraceLevel.TRACE_MAX })),
        events: ['trace TO_ENDPOINT egress'],
      }),
      midway('applies a new policy to the next packet', ack, 'DROP_POLICY', {
        given: then((rig) => rig.policy(selecting(db.identity, 'ingress', []), 8)),
      }),
      passes('emits verdicts if a new policy allows the connection', ack, {
        given: then((rig) => rig.policy(isolation(), 8)),
        events: [
          'verdict egress allow rule 0 L3-Only',
          'verdict ingress allow rule 0 L3-Only',
          'trace TO_ENDPOINT egress',
        ],
      }),
      {
        name: 'a reply from a published port never uses the fast path',
        where: leaving(db),
        given: (rig) => {
          published(rig);
          rig.policy(selecting(db.identity, 'ingress', [{ peer: PEER_ANY, verdict: 'published' }]), 8);
        },
        packet: back.tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: delivered(back.ip({ source: uplink.ip }).tcp({ sourcePort: 8080, flags: 'A' }), web),
        events: [
          'verdict egress allow rule 0 L3-Only',
          'verdict ingress allow rule 1 all',
          'trace TO_ENDPOINT egress',
        ],
        check: (rig) => {
          const [[, entry] = []] = [...rig.maps.ct.entries()];
          assert.deepEqual([entry?.frontend, entry?.frontendPort], [uplink.ip, 8080]);
          assert.deepEqual([entry?.low.ifindex, entry?.high.ifindex], [0, 0]);
        },
      },
      midway('applies a changed identity of the source', ack, 'DROP_POLICY', {
        given: then((rig) =>
          rig.place(web, { identity: stranger.identity, network: stranger.network, groups: stranger.groups }),
        ),
      }),
      midway('applies a changed identity of the destination', ack, 'DROP_POLICY', {
        given: then((rig) =>
          rig.place(db, { identity: stranger.identity, network: stranger.network, groups: stranger.groups }),
        ),
      }),
      midway('drops packets to a removed endpoint', ack, 'DROP_STALE_OR_UNROUTABLE', {
        given: then((rig) => rig.maps.endpoint.delete(db.ip)),
      }),
      midway('drops packets from a removed device', ack, 'DROP_NO_CONFIGURATION', {
        given: then((rig) => rig.maps.device.delete(rig.ifindex(web.name))),
      }),
      passes('uses a changed MAC address of the destination', ack, {
        given: then((rig) => rig.place(db, { mac: client.mac, gatewayMac: client.gatewayMac })),
        becomes: delivered(ack, client),
      }),
      midway(
        'drops a frame with the source MAC of another container',
        ack.ethernet({ source: db.mac }),
        'DROP_INVALID_SOURCE_MAC',
      ),
      midway(
        'drops a frame to another MAC than the gateway’s',
        ack.ethernet({ destination: db.mac }),
        'DROP_INVALID_DESTINATION_MAC',
      ),
      midway(
        'drops the packet on the device of another container',
        ack.ethernet({ source: client.mac, destination: client.gatewayMac }),
        'DROP_INVALID_SOURCE_IP',
        {
          where: leaving(client),
        },
      ),
      midway(
        'drops the packet on the device of another container, with the MACs of the connection',
        ack,
        'DROP_INVALID_SOURCE_MAC',
        { where: leaving(client) },
      ),
      passes(
        'forwards the packet from the container’s other interface',
        ack.ethernet({ source: webBack.mac, destination: webBack.gatewayMac }),
        {
          where: leaving(webBack),
        },
      ),
      midway('drops a packet whose TTL expires', ack.ip({ ttl: 1 }), 'DROP_TTL_EXCEEDED'),
      midway('drops a packet with IP options', ack.ip({ options: Buffer.alloc(8) }), OPTIONS),
      midway(
        'drops a packet with IP options that look like the TCP header of the connection',
        disguisedOptions(),
        OPTIONS,
      ),
      midway(
        'drops a packet with an IP length beyond the frame',
        ack.ip({ totalLength: 100 }),
        'DROP_INVALID',
      ),
      midway(
        'drops a packet with a TCP header beyond the segment',
        ack.tcp({ headerLength: 60 }),
        'DROP_CT_INVALID_HEADER',
      ),
      midway(
        'drops a packet with a TCP header length below 20',
        ack.tcp({ headerLength: 16 }),
        'DROP_CT_INVALID_HEADER',
      ),
      midway('drops a segment without flags', ack.tcp({ flags: '' }), 'DROP_INVALID'),
      midway(
        'drops a later fragment that looks like a segment',
        disguisedFragment(),
        'DROP_FRAGMENT_NOT_FOUND',
      ),
      passes('stores the ports of a first fragment', ack.payload(Buffer.alloc(64)).fragment(0, 40), {
        check: (rig) => assert.equal([...rig.maps.fragment.entries()].length, 1),
      }),
      midway('applies policy to a packet from another port', ack.tcp({ sourcePort: 40001 }), 'DROP_POLICY', {
        given: then((rig) => rig.policy(selecting(db.identity, 'ingress', []))),
      }),
      {
        name: 'delivers packets to the host to its stack',
        where: leaving(web),
        given: (rig) => {
          pass(rig, leaving(web), packetFrom(web, host.ip).tcp());
          pass(
            rig,
            entering(web),
            packetTo(web, host.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' }),
          );
        },
        packet: packetFrom(web, host.ip).tcp({ flags: 'A' }),
        verdict: 'stack',
        events: [],
      },
      {
        name: 'masquerades packets to the world',
        way: 'direct',
        where: leaving(web),
        given: (rig) => pass(rig, leaving(web), packetFrom(web, world.ip).tcp()),
        packet: packetFrom(web, world.ip).tcp({ flags: 'A' }),
        verdict: 'redirect',
        becomes: (rig) => {
          const [key] = [...rig.maps.nat.entries()][0] ?? [];
          return packetFrom(web, world.ip)
            .ip({ source: uplink.ip, ttl: 63 })
            .tcp({ flags: 'A', sourcePort: key?.localPort ?? 0 });
        },
      },
    ],
    family,
  );
}
