/**
 * Packets between hosts while encryption is required. BPF_PROG_TEST_RUN cannot test those from a WireGuard device, which
 * have no Ethernet header: test/kernel/wireguard.variants.test.ts does.
 */
import { ConfigFlag, IpcacheFlag, NodeFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { arriving, leaving, packetFrom, packetTo, runCases } from './case.ts';
import type { Case } from './case.ts';
import type { Rig } from './rig.ts';
import { icmpError } from './unreachable.ts';

const HOST = '192.0.2.77';
const MAC = '02:88:00:00:00:77';
const MTU = 1392;
const REMOTE_NODE = 6;
const GRE = 47;

for (const { family, web, uplink, host: own } of CASTS) {
  const is4 = family === 'IPv4';
  const away = is4 ? '10.210.9.5' : 'fd00:210:9::5';
  /** A container of another host has the address `away`. */
  const unknownHost = (rig: Rig): void => {
    rig.configure({ overlay: 99 });
    rig.setFlags(ConfigFlag.CONFIG_ENCRYPTED);
    const entry = { tunnel: HOST, range: 0, announced: 0, network: web.network, groups: web.groups };
    const remote = { ...entry, identity: 1010, flags: IpcacheFlag.IPCACHE_REMOTE };
    rig.maps.ipcache.set({ prefixLength: 128, address: away }, remote);
    rig.maps.ipcache.set({ prefixLength: 128, address: HOST }, { ...entry, identity: REMOTE_NODE, flags: 0 });
  };
  const host =
    (flags: number) =>
    (rig: Rig): void => {
      unknownHost(rig);
      const ends = { address: HOST, ownAddress: '192.0.2.10', mac: MAC, ownMac: uplink.mac };
      rig.maps.node.set(HOST, { ...ends, ifindex: 0, mtu: MTU, flags: flags | NodeFlag.NODE_ENCRYPTED });
      rig.maps.nodeMac.set({ mac: MAC }, HOST);
      rig.maps.wireguard.set(HOST, { ifindex: 98, number: 0x05060708, ownNumber: 0x01020304 });
    };
  const withKey = host(NodeFlag.NODE_WIREGUARD);
  const syn = packetFrom(web, away).tcp();
  const large = packetFrom(web, away).ip({ dontFragment: true }).tcp().payload(Buffer.alloc(MTU));
  const inClear = packetTo(web, away).tcp();

  const wrapped = (): Packet => {
    const gre = Buffer.from([0x20, 0, ...(is4 ? [0x08, 0] : [0x86, 0xdd]), 0, 0, 0, 0]);
    gre.writeUInt32BE(web.identity, 4);
    const ends = is4
      ? { source: '1.2.3.4', destination: '5.6.7.8', dontFragment: true as const, id: 0 }
      : { source: 'fd77:6569::102:304', destination: 'fd77:6569::506:708' };
    return new Packet()
      .ethernet({ source: web.mac, destination: web.gatewayMac })
      .ip({ ...ends, protocol: GRE })
      .payload(Buffer.concat([gre, syn.bytes().subarray(14)]));
  };

  const cases: Case[] = [
    {
      name: 'a packet for WireGuard has the numbers of both keys and the identity of its sender',
      ...{ where: leaving(web), given: withKey, packet: syn, verdict: 'redirect', becomes: wrapped },
    },
    {
      name: 'a container learns the MTU of WireGuard',
      ...{ where: leaving(web), given: withKey, packet: large, verdict: 'DROP_FRAGMENTATION_NEEDED' },
      hasReply: true,
      becomes: icmpError(web, large, is4 ? { type: 3, code: 4, mtu: MTU } : { type: 2, code: 0, mtu: MTU }),
    },
    {
      name: 'drops a packet to a host without a key',
      ...{ where: leaving(web), given: host(0), packet: syn, verdict: 'DROP_NO_KEY' },
    },
    {
      name: 'drops a packet to a container whose host is not known',
      ...{ where: leaving(web), given: unknownHost, packet: syn, verdict: 'DROP_NO_KEY' },
    },
    {
      name: "drops a packet of the host's own process to a host without a key",
      where: { program: 'to_overlay', device: 'uplink' },
      ...{ given: host(0), packet: syn.ip({ source: own.ip }), verdict: 'DROP_NO_KEY' },
    },
    {
      name: 'drops a packet from the VXLAN device',
      where: { program: 'from_overlay', device: 'uplink' },
      ...{ given: withKey, packet: inClear, verdict: 'DROP_UNENCRYPTED' },
    },
    {
      name: 'drops a packet that arrives without a tunnel',
      ...{ where: arriving, given: withKey, verdict: 'DROP_UNENCRYPTED' },
      packet: inClear.ethernet({ source: MAC, destination: uplink.mac }),
    },
    ...(is4 ? [8473, 8474] : []).map((destinationPort): Case => ({
      name: `drops a packet of a container to WireGuard's port ${destinationPort} of another host`,
      ...{ where: leaving(web), given: withKey, verdict: 'DROP_FOREIGN_SENDER' },
      packet: packetFrom(web, HOST).udp({ destinationPort }),
    })),
  ];
  runCases(cases, family);
}
