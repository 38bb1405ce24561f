/**
 * The gate holds back a new container on one of Docker's bridges until its rules are in force. Docker cannot be made to
 * wait for weir there, so a table of nftables drops the frames of each port that the agent has not admitted.
 *
 * The table does not change when containers come and go. It knows Docker's ports by their names, "veth" and seven hex
 * digits, so it also covers a bridge that is made while no agent runs. LXC, Incus, Podman and CNI use names of other
 * lengths, and those of Proxmox have an "i", as in veth10001i0. An admitted port is in a link group. ARP and neighbour
 * discovery always pass: Docker announces a container's address only when it starts, and the neighbours would keep its
 * former MAC address.
 *
 * A resolver repeats a lost query only after five seconds. So the gate drops the first reply that would tell a waiting
 * container its gateway's MAC address. Linux then keeps the container's packets, and sends them when it learns that
 * address: at the port's admission (`wakeNeighbours`), or when it asks again after a second.
 *
 * DNS queries can leave a container without crossing its bridge, so a BPF program holds those back (bpf/gate.bpf.c).
 */
import { describeError } from '../../base/core/index.ts';
import {
  GATE_TABLE,
  gateTables,
  HeldTable,
  type Netlink,
  nft,
  NftTable,
  removeNftTable,
  type TableContent,
} from '../../base/kernel/index.ts';
import { attachQueryGate, detachQueryGate, hasQueryGate, StackTag } from '../../bpf/index.ts';
import type { BridgeEndpoint } from '../../driver/index.ts';
import { ADMITTED } from '../../network/datapath/index.ts';

const NAME = { family: 'bridge', table: GATE_TABLE } as const;
const [PORT_PREFIX, PORT_LENGTH] = ['veth', 11];
const [ARP, IPV6, ICMP6] = [0x0806, 0x86dd, 58];
const NEIGHBOUR_DISCOVERY = { first: 135, last: 136 };
/** The ports that have lost a reply of ARP or neighbour discovery. */
const DELAYED = { name: 'delayed', key: [nft.OUTPUT, nft.ETHER_TYPE] };
const DELAYED_SECONDS = 60;
/** The priority before br_netfilter, which may route a frame instead of bridging it. */
const FIRST = -300;

/** Whether the gate takes a device for one of Docker's ports. */
export function hasPortName(name: string): boolean {
  return /^veth[\da-f]{7}$/.test(name);
}

/** `exempt` has the ports with such a name on other bridges than Docker's. */
function gateContent(exempt: readonly string[]): TableContent {
  const named = { input: nft.input, output: nft.output };
  const waiting = { input: 'waiting', output: 'to_waiting' };
  const ofPorts = (side: 'input' | 'output'): nft.Rule[] => [
    [nft.inGroup(side, ADMITTED), nft.accept],
    ...exempt.map((name) => [named[side](name), nft.accept]),
    [named[side](`${PORT_PREFIX}+`), nft.nameLength(side, PORT_LENGTH), nft.goTo(`${side}_name`)],
  ];
  // The last characters come first, because the "i" of Proxmox is there.
  const digits = Array.from({ length: PORT_LENGTH - PORT_PREFIX.length }, (_, at) => PORT_LENGTH - 1 - at);
  const byName = (side: 'input' | 'output'): nft.Rule[] => [
    ...digits.flatMap((index) => nft.notHexAt(side, index).map((term) => [term, nft.accept])),
    [nft.goTo(waiting[side])],
  ];
  // These keep the broadcasts of a container with egress rules from the host and from other machines (bpf/lib/bridge/link.h).
  const notForHost = [nft.priority(StackTag.STACK_FOR_NEIGHBOURS), nft.drop];
  const notForOthers = [notForHost, [nft.priority(StackTag.STACK_FOR_HOST_TOO), nft.drop]];
  const hooks = {
    prerouting: ofPorts('input'),
    input: [notForHost],
    postrouting: [...ofPorts('output'), ...notForOthers],
  };
  const ofLink = [
    [nft.etherType(ARP)],
    [nft.etherType(IPV6), nft.protocol(ICMP6), nft.icmpTypes(NEIGHBOUR_DISCOVERY)],
  ];
  const replies = [
    [nft.etherType(ARP), nft.isArpReply],
    [nft.etherType(IPV6), nft.protocol(ICMP6), nft.icmpType(NEIGHBOUR_DISCOVERY.last)],
  ];
  const toWaiting = [
    [nft.inSet(DELAYED), nft.goTo('waiting')],
    ...replies.map((reply) => [...reply, nft.remember(DELAYED, DELAYED_SECONDS), nft.drop]),
    [nft.goTo('waiting')],
  ];
  return {
    sets: [DELAYED],
    chains: [
      { name: 'waiting', rules: [...ofLink.map((rule) => [...rule, nft.accept]), [nft.count, nft.drop]] },
      { name: 'to_waiting', rules: toWaiting },
      ...(['input', 'output'] as const).map((side) => ({ name: `${side}_name`, rules: byName(side) })),
      ...(['prerouting', 'input', 'postrouting'] as const).map((hook) => ({
        name: hook,
        base: { hook, type: 'filter', priority: FIRST } as const,
        rules: hooks[hook],
      })),
    ],
  };
}

/**
 * Makes the host ask for the MAC address of an admitted container that it has heard from. The question has the gateway's
 * own, so the container sends the packets that it has kept.
 */
export function wakeNeighbours(netlink: Netlink, port: number, addresses: BridgeEndpoint['addresses']): void {
  const bridge = netlink.link(port)?.master;
  for (const neighbour of bridge ? netlink.neighbours(bridge) : []) {
    const { ifindex, address, mac, permanent } = neighbour;
    if (mac === '' || permanent || ![addresses.ipv4, addresses.ipv6].includes(address)) continue;
    netlink.deleteNeighbour(neighbour);
    netlink.resolveNeighbour({ ifindex, address });
  }
}

/**
 * Writes and removes the table. It outlasts the agent, and from Linux 5.12 on also `nft flush ruleset`. Methods throw
 * KernelError.
 */
export class Gate {
  /** Why the DNS queries of waiting containers are not held back. */
  queryFailure: string | undefined;
  readonly #bpffs: string;
  readonly #held = new HeldTable(NAME);
  #exempt: readonly string[] | undefined;

  constructor(bpffs: string) {
    this.#bpffs = bpffs;
  }

  /** Whether the kernel has a gate, also one of another process. */
  static get exists(): boolean {
    return gateTables().length > 0;
  }

  /** Whether the table is as this object has written it, and would outlast the agent. */
  get isIntact(): boolean {
    if (this.#exempt === undefined || this.#held.lacksHolder) return false;
    if (this.queryFailure === undefined && !hasQueryGate(this.#bpffs)) return false;
    if (this.#held.isSupported) return true;
    const count = gateContent(this.#exempt).chains.flatMap(({ rules }) => rules).length;
    return gateTables().some(({ rules }) => rules === count);
  }

  /** Writes the table unless it is as wanted, and replaces that of another process without a gap. */
  write(exempt: readonly string[] = []): void {
    if (this.isIntact && this.#exempt?.join() === exempt.join()) return;
    const content = gateContent(exempt);
    this.#held.write(content, gateTables());
    if (this.#held.isSupported) removeOrdinary();
    else writeOrdinary(content);
    this.#exempt = exempt;
    try {
      attachQueryGate(this.#bpffs, ADMITTED, exempt);
      this.queryFailure = undefined;
    } catch (error) {
      this.queryFailure = describeError(error);
    }
  }

  /** Lets all ports pass. Returns whether there was a gate. */
  remove(): boolean {
    const tables = gateTables();
    this.#exempt = undefined;
    this.#held.write(undefined, tables);
    removeOrdinary();
    detachQueryGate(this.#bpffs);
    return tables.length > 0;
  }

  /** Releases this process's handle. The table stays. */
  close(): void {
    this.#held.close();
  }
}

function writeOrdinary(content: TableContent): void {
  const table = new NftTable(NAME);
  try {
    table.update(content);
  } finally {
    table.close();
  }
}

function removeOrdinary(): void {
  if (gateTables().some(({ table }) => table === NAME.table)) removeNftTable(NAME);
}
