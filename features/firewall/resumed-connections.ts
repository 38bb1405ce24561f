/**
 * Keeps the host firewall's rules in force for an incoming connection that conntrack has lost, as after `conntrack -F`,
 * and then tracks again in mid-stream. Such a connection is called "resumed". This file builds the nftables rules that
 * detect it.
 *
 * Conntrack treats the sender of the next packet as the client. If that is this host's server, as with a stream or a
 * WebSocket, the packets of the real client count as replies, and replies always pass. So a connection that may have
 * been turned around gets a label at its first packet, and the rules check its replies.
 *
 * With TCP, the sign is a first packet with the flag ACK, and a server that listens on its port. A real outgoing
 * connection has no listener there, and continues. The listening ports are read at each change of the rules. That
 * suffices, because a server that starts later has only clients that these rules allow.
 *
 * UDP has no such flag, and programs such as WireGuard start flows from the port on which they listen. So the table
 * records the clients for as long as conntrack would remember them (udp-clients.ts).
 *
 * Example: 203.0.113.5 port 4000 exchanges datagrams with port 5000 of the host. After `conntrack -F`, the host sends
 * from 5000 to that address and port. The table knows this pair, so it checks the replies as datagrams of a client.
 */
import { TCP, UDP } from '../../base/core/index.ts';
import { nft, type NftChain, type TableContent } from '../../base/kernel/index.ts';
import { OWN_DEVICES, RESUMED } from '../../network/datapath/index.ts';
import { portSet } from './interval-sets.ts';
import { IS_TO_UDP_CLIENT, RECORD_UDP, UDP_CLIENTS } from './udp-clients.ts';

const ACK = 0x10;

const LABELLING: NftChain = {
  name: 'label-resumed',
  // A nat chain sees only the first packet of a connection, so it adds no cost for later packets. In postrouting, before
  // masquerading, it also sees the servers on Docker's bridges.
  base: { hook: 'postrouting', type: 'nat', priority: -190 },
  rules: [
    [nft.hasTcpFlag(ACK), nft.addLabel(RESUMED)],
    [nft.protocol(UDP), nft.goTo('label-resumed-udp')],
  ],
};

const LABELLING_UDP: NftChain = {
  name: 'label-resumed-udp',
  rules: [
    ...IS_TO_UDP_CLIENT.map((isToClient) => [isToClient, nft.addLabel(RESUMED)]),
    ...RECORD_UDP.postrouting,
  ],
};

/**
 * The rule for prerouting that sends the replies of connections with the label `RESUMED` to the chain `resumed`. It must
 * precede the one that accepts replies.
 */
export const TO_RESUMED: nft.Rule = [
  nft.isReply,
  nft.hasLabel(RESUMED),
  nft.notInput('lo'),
  nft.notInput(OWN_DEVICES),
  nft.isLocal(nft.DESTINATION),
  nft.jump('resumed'),
];

/**
 * The rules for the hook `forward` that accept replies. They leave out those of connections with the label `RESUMED` to
 * a container's own address. Its listening ports are unknown, so the rules check all of these.
 */
export const FORWARDED_REPLIES: readonly nft.Rule[] = [
  [nft.isReply, nft.hasLabelsAmong([RESUMED], []), nft.accept],
  [nft.isReply, nft.status('snat'), nft.accept], // these were sent to the host's address, and have passed `TO_RESUMED`
];

/** Returns the sets and chains for a host with servers on these TCP ports. `deciding` is the chain with the rules. */
export function resumedConnections(listeningPorts: readonly number[], deciding: string): TableContent {
  const ranges = listeningPorts.map((port) => ({ first: port, last: port }));
  const listening = ranges.length > 0 ? [portSet(ranges)] : [];
  const rules = [
    [nft.protocol(UDP), nft.goTo(deciding)],
    ...listening.map((set) => [nft.protocol(TCP), nft.inSet(set), nft.goTo(deciding)]),
  ];
  return {
    sets: [...listening, ...UDP_CLIENTS.sets],
    chains: [LABELLING, LABELLING_UDP, ...UDP_CLIENTS.chains, { name: 'resumed', rules }],
  };
}
