/** Puts the cast on Docker's bridges, and carries frames from one port to another as a bridge or the host does. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DropReason, EndpointFlag, type Event, EventType } from '../../bpf/index.ts';
import { PEER_OPEN } from '../../policy/index.ts';
import { CASTS, type Role, ROLES, stranger, web, webBack } from '../support/cast.ts';
import { Packet } from '../support/packet.ts';
import { type Metadata, runWithMetadata } from './metadata.ts';
import { type Entry, isolation } from './policy-entries.ts';
import type { Rig } from './rig.ts';
import { METADATA } from './way.ts';

export const SETTINGS = { relayCommand: 'docker-proxy', proxyMac: '02:70:72:6f:78:79', phase: 0 };
const [NEXT, REDIRECT] = [0xffff_ffff, 7];

export interface Outcome {
  /** `silent` is a drop without an event. */
  verdict: 'passes' | 'redirected' | 'silent' | keyof typeof DropReason;
  /** The tc action. */
  retval: number;
  events: Event[];
  data: Buffer;
  tcIndex: number;
  priority: number;
  isForReceiver: boolean;
}

interface End {
  address: string;
  port: number;
}

export class PortRig {
  readonly #rig: Rig;
  #entries: Entry[] = [];

  constructor(rig: Rig) {
    this.#rig = rig;
  }

  /** Defines a test that begins with `reset`. */
  test(title: string, run: () => void | Promise<void>): void {
    test(`on a bridge, ${title}`, METADATA, () => {
      this.reset();
      return run();
    });
  }

  /** Begins without rules. `web`, `db` and `client` share a bridge. */
  reset(): void {
    this.#rig.reset();
    for (const role of ROLES)
      if (role !== stranger && role !== webBack)
        this.#rig.place(role, { network: web.network, groups: web.groups });
    this.moveCast();
    this.#entries = isolation().flatMap((entry): Entry[] =>
      entry.verdict === 'published' ? [entry, { ...entry, peer: PEER_OPEN, verdict: 'allow' }] : [entry],
    );
    this.#rig.policy(this.#entries);
  }

  /** Turns the network of each endpoint into a bridge. */
  moveCast(flags = 0): void {
    const { maps } = this.#rig;
    maps.bridges.set(0, SETTINGS);
    for (const [ifindex, device] of [...maps.device.entries()]) {
      const endpoint = { ...device.endpoint, flags: flags | EndpointFlag.ENDPOINT_BRIDGED };
      maps.device.set(ifindex, {
        ...device,
        endpoint,
        gateway4: CASTS[0].host.ip,
        gateway6: CASTS[1].host.ip,
      });
      maps.port.set(endpoint, ifindex);
      for (const address of [device.ip4, device.ip6]) {
        maps.endpoint.delete(address);
        maps.bridged.set(address, endpoint);
      }
    }
  }

  /** Takes a container off its bridge, and puts it on a network of weir. */
  moveToWeir(role: Role): void {
    for (const address of [role.ip4, role.ip6]) this.#rig.maps.bridged.delete(address);
    this.#rig.place(role);
  }

  /** Publishes a port of a container at a port of the host, as Docker does. */
  publish(outer: End, inner: End, protocol = 6): void {
    const rest = { protocol, flags: 0, id: 0, slots: 0, affinity: 0 };
    this.#rig.maps.published.set({ ...rest, ...outer }, { ...rest, ...inner });
    this.#rig.maps.published.set({ ...rest, ...inner }, { ...rest, ...outer });
  }

  /** Leaves a container only these entries in a direction. */
  restrict(
    { identity: subject }: Role,
    direction: Entry['direction'],
    ...entries: Omit<Entry, 'subject' | 'direction'>[]
  ): void {
    this.#entries = [
      ...this.#entries.filter((entry) => entry.subject !== subject || entry.direction !== direction),
      ...entries.map((entry) => ({ ...entry, subject, direction })),
    ];
    this.#rig.policy(this.#entries, this.#rig.generation + 1);
  }

  send(role: Role, frame: Packet | Buffer, metadata: Metadata = {}): Outcome {
    return this.#run('from_bridged', role.name, frame, { ...metadata, from: role.name });
  }

  /** `from` is the device on which the frame has reached the host. Without it, the host has sent it. */
  receive(role: Role, frame: Packet | Buffer, how: Metadata & { from?: string } = {}): Outcome {
    return this.#run('to_bridged', role.name, frame, how);
  }

  /** Handles a frame of the proxy for requests, whose device is `bridge`. */
  sendOfProxy(frame: Packet): Outcome {
    return this.#run('from_l7', 'bridge', frame, {});
  }

  /** Handles a frame of the agent's DNS proxy, whose device is `bridge`. */
  sendOfAgent(frame: Packet): Outcome {
    return this.#run('from_proxy', 'bridge', frame, {});
  }

  /** Takes a frame through both ports. `routed` is what the host makes of it between them. */
  carry(from: Role, to: Role, frame: Packet | Buffer, routed?: Packet): Outcome {
    const sent = this.send(from, frame);
    if (sent.verdict !== 'passes') return sent;
    const got = this.receive(to, routed ?? sent.data, {
      from: routed ? 'bridge' : from.name,
      tcIndex: sent.tcIndex,
    });
    return { ...got, events: [...sent.events, ...got.events] };
  }

  #run(
    program: 'from_bridged' | 'to_bridged' | 'from_l7' | 'from_proxy',
    device: string,
    frame: Packet | Buffer,
    how: Metadata & { from?: string },
  ): Outcome {
    const rig = this.#rig;
    const context = { ifindex: rig.ifindex(device), ingressIfindex: how.from ? rig.ifindex(how.from) : 0 };
    const data = frame instanceof Packet ? frame.bytes() : frame;
    const result = runWithMetadata(rig.programFd(program), { data, context }, how);
    const events = rig.events();
    const reason = events.find(({ type }) => type === EventType.EVENT_DROP)?.reason;
    const names = Object.keys(DropReason) as (keyof typeof DropReason)[];
    const drop = names.find((name) => DropReason[name] === reason);
    const end = drop ?? (result.retval === REDIRECT ? 'redirected' : 'silent');
    return { ...result, events, verdict: result.retval === NEXT ? 'passes' : end };
  }
}

/** Returns a packet to a neighbour, with the MAC addresses of both. */
export function between(from: Role, to: Role): Packet {
  return new Packet()
    .ethernet({ source: from.mac, destination: to.mac })
    .ip({ source: from.ip, destination: to.ip });
}

export function assertVerdict({ verdict }: Outcome, expected: Outcome['verdict']): void {
  assert.equal(verdict, expected);
}

/** Asserts that a frame is taken off the bridge's way, and becomes `expected`. */
export function assertRedirected(outcome: Outcome, expected: Packet): void {
  assertVerdict(outcome, 'redirected');
  assert.equal(outcome.data.toString('hex'), expected.bytes().toString('hex'));
}
