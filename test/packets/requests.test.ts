import { CASTS } from '../support/cast.ts';
import { delivered, leaving, packetFrom, pass, runCases } from './case.ts';
import { Packet } from '../support/packet.ts';
import { isolation } from './policy-entries.ts';
import type { Rig } from './rig.ts';

const SET = 7;
const SLOT = 0x0102;
const PROXY_MAC = '02:77:6c:37:ff:ff';

for (const { family, db, web, world } of CASTS) {
  const syn = packetFrom(web, db.ip).tcp();
  const fromProxy = { program: 'from_l7', device: 'uplink' } as const;
  const toProxy = (packet: Packet, slot: string): Packet =>
    packet.ethernet({ source: `02:77:6c:37:${slot}`, destination: PROXY_MAC }).ip({ ttl: 63 });

  /** db has rules on requests for port 80. */
  const withRules = (rig: Rig): void => {
    const { generation } = rig.maps.config.get(0)!;
    const key = {
      prefixLength: 128,
      generation,
      subject: db.identity,
      peer: 0,
      direction: 1,
      protocol: 6,
      port: 80,
    };
    rig.maps.request.set(key, { far: SET, near: SET, group: 0 });
    rig.configure({ proxy: rig.ifindex('uplink') });
  };
  const withProxy = (rig: Rig): void => {
    withRules(rig);
    rig.maps.slot.set({ egress: 0, ingress: SET, egressAudited: 0, ingressAudited: 0 }, SLOT);
  };
  const withBothLegs = (rig: Rig): void => {
    withProxy(rig);
    pass(rig, leaving(web), syn);
    pass(rig, fromProxy, syn);
  };
  const synAck = packetFrom(db, web.ip).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
  const ack = syn.tcp({ flags: 'A' }).payload('data');
  const other = syn.tcp({ destinationPort: 81 });

  const outbound = packetFrom(web, world.ip).tcp();
  const segment = outbound.tcp({ flags: 'A', acknowledgement: 77 }).payload('data');
  const answer = packetFrom(web, web.ip).ip({ source: world.ip });
  const ports = { sourcePort: 80, destinationPort: 40000 };
  /** web has connected through the proxy, and the next policy has no rules on requests for it. */
  const withLostRules = (rig: Rig): void => {
    const { generation } = rig.maps.config.get(0)!;
    const key = { prefixLength: 128, generation, peer: 0, protocol: 6, port: 80 };
    rig.maps.request.set({ ...key, subject: web.identity, direction: 2 }, { far: SET, near: SET, group: 0 });
    rig.maps.slot.set({ egress: SET, ingress: 0, egressAudited: 0, ingressAudited: 0 }, SLOT);
    rig.configure({ proxy: rig.ifindex('uplink') });
    pass(rig, leaving(web), outbound);
    rig.policy(isolation(), generation + 1);
    pass(rig, fromProxy, answer.tcp({ ...ports, flags: 'A' }));
  };

  runCases(
    [
      {
        name: 'drops a connection with rules on requests while the proxy has no slot for them',
        where: leaving(web),
        given: withRules,
        packet: syn,
        verdict: 'DROP_NO_REQUEST_PROXY',
      },
      {
        name: 'gives a connection with rules on requests to the proxy, with its slot',
        where: leaving(web),
        given: withProxy,
        packet: syn,
        verdict: 'redirect',
        becomes: toProxy(syn, '01:02'),
      },
      ...[syn, other].map((packet) => ({
        name: `reports a connection to ${packet === syn ? 'the port with rules as' : 'another port as not'} proxied`,
        where: leaving(web),
        given: (rig: Rig) => (withProxy(rig), rig.configure({ traceLevel: 0 })),
        packet,
        verdict: 'redirect' as const,
        becomes: packet === syn ? toProxy(syn, '01:02') : delivered(other, db),
        event: { proxied: Number(packet === syn) },
      })),
      {
        name: 'forwards connections to other ports directly',
        where: leaving(web),
        given: withProxy,
        packet: other,
        verdict: 'redirect',
        becomes: delivered(other, db),
      },
      {
        name: "gives the server's reply to the proxy, although both legs have the same ports",
        where: leaving(db),
        given: withBothLegs,
        packet: synAck,
        verdict: 'redirect',
        becomes: toProxy(synAck, '00:00'),
      },
      {
        name: "gives the proxy's reply to the client",
        where: fromProxy,
        given: withBothLegs,
        packet: synAck,
        verdict: 'redirect',
        becomes: delivered(synAck, web),
      },
      {
        name: "keeps the client's packets out of the proxy's connection to the server",
        where: leaving(web),
        given: withBothLegs,
        packet: ack,
        verdict: 'redirect',
        becomes: toProxy(ack, '01:02'),
      },
      {
        name: 'resets a connection to the world that has lost its rules, also after a segment of the proxy',
        where: leaving(web),
        given: withLostRules,
        packet: segment,
        verdict: 'DROP_LEFT_PROXY',
        hasReply: true,
        becomes: new Packet()
          .ethernet({ source: web.gatewayMac, destination: web.mac })
          .ip({ source: world.ip, destination: web.ip, id: 0 })
          .tcp({ ...ports, flags: 'R', sequence: 77, acknowledgement: 0, window: 0 }),
      },
      {
        name: 'drops segments of the proxy that belong to no connection',
        where: fromProxy,
        given: withProxy,
        packet: packetFrom(web, world.ip).tcp({ flags: 'A' }),
        verdict: 'DROP_NO_CONNECTION',
      },
    ],
    family,
  );
}
