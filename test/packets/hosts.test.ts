/** Packets between containers of two hosts on one Ethernet segment, with and without a tunnel. */
import assert from 'node:assert/strict';
import { IpcacheFlag, NodeFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { is6, Packet } from '../support/packet.ts';
import { arriving, leaving, packetFrom, packetTo, pass, runCases } from './case.ts';
import type { Case } from './case.ts';
import { selecting } from './policy-entries.ts';
import { TCP } from './published.ts';
import type { Rig } from './rig.ts';
import { icmpError } from './unreachable.ts';

const IDENTITY = 1010;
const VXLAN = { port: 8472, header: 50, header6: 70 } as const;
const MAC = '02:88:00:00:00:77';
const OTHER_FAMILY: Case['since'] = ['6.3', 'removes headers of another address family'];
/** Another host of the cluster. */
const OTHER = { ip: '192.0.2.78', mac: '02:88:00:00:00:78' } as const;

for (const { family, web, uplink } of CASTS) {
  // the hosts use the same address family as the containers, and also IPv4 for IPv6 containers
  for (const host of family === 'IPv4' ? ['192.0.2.77'] : ['192.0.2.77', '2001:db8::77']) {
    const own = is6(host) ? '2001:db8::10' : '192.0.2.10';
    const away = family === 'IPv4' ? '10.210.9.5' : 'fd00:210:9::5';
    const headers = is6(host) ? VXLAN.header6 : VXLAN.header;
    let port = 0;

    /** The other host has a container on the network of `web`. */
    const near =
      (change = {}) =>
      (rig: Rig): void => {
        rig.configure({ overlay: 99 });
        const { network, groups } = web;
        const remote = { flags: IpcacheFlag.IPCACHE_REMOTE, network, groups, range: 0, announced: 0 };
        rig.maps.ipcache.set(
          { prefixLength: 128, address: away },
          { ...remote, identity: IDENTITY, tunnel: host },
        );
        const ifindex = rig.ifindex('uplink');
        const node = { ownAddress: own, ownMac: uplink.mac, ifindex, flags: 0, mtu: 1450 };
        rig.maps.node.set(host, { ...node, address: host, mac: MAC, ...change });
        rig.maps.node.set(OTHER.ip, { ...node, ownAddress: '192.0.2.10', address: OTHER.ip, mac: OTHER.mac });
        rig.maps.nodeMac.set({ mac: MAC }, host);
        rig.maps.nodeMac.set({ mac: OTHER.mac }, OTHER.ip);
      };
    const native = near({ flags: NodeFlag.NODE_NATIVE, mtu: 1500 });

    const inTunnel = (packet: Packet, vni: number, ends = { source: host, destination: own }): Packet => {
      const header = Buffer.alloc(8);
      header.writeUInt32BE(0x0800_0000);
      header.writeUInt32BE(vni << 8, 4);
      return new Packet()
        .ethernet({ source: MAC, destination: uplink.mac })
        .ip(ends)
        .udp({ sourcePort: port, destinationPort: VXLAN.port, checksum: 0 })
        .payload(Buffer.concat([header, packet.bytes()]));
    };
    const syn = packetFrom(web, away).tcp();
    const ack = syn.tcp({ flags: 'A' }).payload('data');
    const delivered = packetTo(web, away).tcp({ sourcePort: 80, destinationPort: 40000, flags: 'SA' });
    const reply = delivered.ethernet({ source: MAC, destination: uplink.mac });
    const large = packetFrom(web, away).ip({ dontFragment: true }).tcp().payload(Buffer.alloc(1450));
    const tooBig = family === 'IPv6' ? { type: 2, code: 0, mtu: 1450 } : { type: 3, code: 4, mtu: 1450 };

    /** A packet that arrives in the tunnel. */
    const arrival = (
      name: string,
      packet: Packet,
      verdict: Case['verdict'],
      more: Partial<Case> = {},
    ): Case => ({
      ...{ name, where: arriving, given: near(), packet, verdict },
      counted: packet.bytes().length - headers,
      ...(family === 'IPv6' && !is6(host) && { since: OTHER_FAMILY }),
      ...more,
    });
    const connected = (rig: Rig): void => {
      native(rig);
      pass(rig, leaving(web), syn);
      pass(rig, arriving, reply);
      pass(rig, leaving(web), ack);
    };

    runCases(
      [
        {
          name: 'a packet to a host with native routing leaves unchanged by the uplink',
          where: leaving(web),
          given: native,
          packet: syn,
          verdict: 'redirect',
          becomes: syn.ethernet({ source: uplink.mac, destination: MAC }),
          events: ['verdict egress allow rule 0 L3-Only', 'trace TO_NETWORK egress'],
        },
        {
          name: 'a packet without a tunnel is delivered',
          where: arriving,
          given: native,
          packet: reply.tcp({ flags: 'S' }),
          verdict: 'redirect',
          becomes: delivered.tcp({ flags: 'S' }),
        },
        {
          name: 'the ingress policy applies to a packet without a tunnel, by the identity of its source',
          where: arriving,
          given: (rig) => {
            native(rig);
            rig.policy(selecting(web.identity, 'ingress', [{ peer: IDENTITY + 1, protocol: TCP, port: 80 }]));
          },
          packet: reply.tcp({ flags: 'S' }),
          verdict: 'DROP_POLICY',
        },
        {
          name: 'drops a packet without a tunnel whose sender is not the host of its source',
          where: arriving,
          given: connected,
          packet: reply.ethernet({ source: OTHER.mac }).tcp({ flags: 'A' }),
          verdict: 'DROP_FOREIGN_SENDER',
        },
        {
          name: 'drops a packet without a tunnel that arrives on another device than the one that leads to its sender',
          where: arriving,
          given: near({ flags: NodeFlag.NODE_NATIVE, ifindex: 9999 }),
          packet: reply.tcp({ flags: 'S' }),
          verdict: 'DROP_FOREIGN_SENDER',
        },
        {
          name: 'packets of an established connection without a tunnel need no event',
          where: arriving,
          given: connected,
          packet: reply.tcp({ flags: 'A' }).payload('data'),
          verdict: 'redirect',
          becomes: delivered.tcp({ flags: 'A' }).payload('data'),
          events: [],
        },
        {
          name: 'a packet to another host leaves with the headers of the tunnel',
          where: leaving(web),
          since: ['5.14', 'adds headers with an Ethernet header'],
          given: (rig) => {
            near()(rig);
            const { bytes } = rig.send('from_container', web.name, syn.bytes());
            port = bytes.readUInt16BE(headers === VXLAN.header6 ? 54 : 34);
            assert.ok(port >= 0x8000);
          },
          packet: syn,
          verdict: 'redirect',
          becomes: () =>
            inTunnel(syn, web.identity, { source: own, destination: host })
              .ethernet({ source: uplink.mac, destination: MAC })
              .ip({ id: 0, dontFragment: true }),
        },
        {
          name: 'a packet that is too large for the way to the other host gets an ICMP error',
          where: leaving(web),
          given: near(),
          packet: large,
          verdict: 'DROP_FRAGMENTATION_NEEDED',
          ...{ hasReply: true, isTrimmed: true },
          becomes: icmpError(web, large, tooBig),
        },
        {
          name: 'an ICMP error names no MTU that is too small for IPv6',
          where: leaving(web),
          given: near({ mtu: 1230 }),
          packet: large,
          verdict: 'DROP_FRAGMENTATION_NEEDED',
          ...{ hasReply: true, isTrimmed: true },
          becomes: icmpError(web, large, { ...tooBig, mtu: family === 'IPv6' ? 1280 : 1230 }),
        },
        arrival(
          'a packet from the tunnel is delivered without its headers',
          inTunnel(delivered.tcp({ flags: 'S' }), IDENTITY),
          'redirect',
          {
            becomes: delivered.tcp({ flags: 'S' }),
          },
        ),
        arrival(
          'a packet of an established connection from the tunnel is delivered without its headers',
          inTunnel(delivered.tcp({ flags: 'A' }).payload('data'), IDENTITY),
          'redirect',
          {
            given: connected,
            becomes: delivered.tcp({ flags: 'A' }).payload('data'),
            events: [],
          },
        ),
        arrival(
          'drops a packet from the tunnel with a forged identity',
          inTunnel(delivered, IDENTITY + 1),
          'DROP_INVALID_IDENTITY',
          {
            becomes: reply,
          },
        ),
        arrival(
          'drops a packet from the tunnel whose sender is not the host of its source',
          inTunnel(delivered, IDENTITY, { source: OTHER.ip, destination: '192.0.2.10' }),
          'DROP_FOREIGN_SENDER',
          {
            becomes: reply,
            counted: delivered.bytes().length,
            ...(family === 'IPv6' && { since: OTHER_FAMILY }),
          },
        ),
        {
          name: 'leaves packets of unknown hosts to the VXLAN device',
          where: arriving,
          given: near(),
          packet: inTunnel(delivered, IDENTITY, { source: '192.0.2.79', destination: '192.0.2.10' }),
          verdict: 'untouched',
        },
      ],
      `${family}, hosts with ${is6(host) ? 'IPv6' : 'IPv4'}`,
    );
  }
}
