/**
 * Maintains the WireGuard device that carries containers' packets to the other clusters of a mesh. Each host of those
 * clusters is a WireGuard peer. When such a host has lost its WireGuard sessions, as after a reboot, its containers are
 * unreachable until the next handshake. WireGuard alone recovers slowly: it repeats a handshake after 5 s, and begins a
 * new one only after 15 s without a reply.
 *
 * A peer that is removed and added again begins a handshake at once. This file calls that to "renew" the peer, and
 * renews each peer that does not answer probes. It does so every second in a "quick phase" of 15 s after the peer was
 * added or has changed, and later every 30 s. A peer with a recent handshake is not renewed.
 *
 * For example, this host has opened a TCP connection to the cluster `us`. Then the host us-1 reboots, and publishes a
 * new `session`. For the next 15 s, this host renews us-1 in each second in which it neither answers nor has a fresh
 * handshake. After that, the renewals slow down to one in 30 s.
 */
import { randomBytes } from 'node:crypto';
import { monotonicClock } from '../../base/core/index.ts';
import { MESH_PORTS } from '../../cluster/index.ts';
import { type Datapath, MESH_DEVICE, removeMeshDevice, setMeshDevice } from '../../network/datapath/index.ts';
import type { Netlink } from '../../base/kernel/index.ts';
import { openDevice, readDevice, setKey, setPeers } from '../multi-host/index.ts';
import type { WireguardConfiguration, WireguardPeer } from '../multi-host/index.ts';

/**
 * A peer that does not answer is renewed every `RENEW_MS` during the first `QUICK_MS`, and then every `SLOW_MS`. An
 * answer does not end the quick phase, because the other side may be about to renew this host, which ends the session
 * there.
 */
const [RENEW_MS, QUICK_MS, SLOW_MS] = [1_000, 15_000, 30_000];
/** The maximum number of slow renewals in one round. If more are due, they rotate, and the pause is twice `SLOW_MS`. */
const RENEWALS = 32;
/** The time that probes need to get an answer after a handshake. It is in whole seconds, as WireGuard reports handshakes. */
const PROOF_SECONDS = 2;

export interface DevicePeer extends WireguardPeer {
  /** An ID that changes when the peer has lost its WireGuard sessions. */
  session: string;
  /** Whether it answers probes. */
  isAnswering: boolean;
  /**
   * Whether this host has ever opened a TCP connection to the peer's cluster. If not, there is no quick phase, because
   * a renewal could only destroy a handshake that the peer has just begun.
   */
  canDial: boolean;
}

/** What decides when a peer is renewed next. */
interface PeerTimers {
  /** The peer's endpoint, allowed IPs and session as JSON, to detect a change. */
  facts: string;
  /** The time at which `facts` last changed, by the monotonic clock. */
  newAt: number;
  canDial: boolean;
  isAnswering: boolean;
  /** The time at which the peer was last added, or last answered. */
  freshAt: number;
}

function peerFacts({ endpoint, allowedIps, session }: DevicePeer): string {
  return JSON.stringify([endpoint, allowedIps, session]);
}

export class Device {
  /** An ID that changes when the device has lost its sessions, and with each start of the agent. */
  session = '';
  /** The time at which `setPeers` must run even if the peers are the same, by the monotonic clock. */
  dueAt = 0;
  readonly #netlink: Netlink;
  readonly #object: Datapath['object'];
  readonly #key: { file: string; publicKey: string };
  /** The index of the device. It is 0 after `remove`, and undefined while the state of the device is unknown. */
  #ifindex: number | undefined;
  /** The state of each peer, by public key. */
  #known = new Map<string, PeerTimers>();

  constructor(netlink: Netlink, object: Datapath['object'], key: { file: string; publicKey: string }) {
    [this.#netlink, this.#object, this.#key] = [netlink, object, key];
  }

  /** Creates or repairs the device. It keeps the peers that it has. */
  async open(): Promise<void> {
    const [name, link] = [MESH_DEVICE, this.#netlink.link(MESH_DEVICE)];
    if (
      link?.up &&
      link.index === this.#ifindex &&
      this.#object.hasProgram({ name, ifindex: link.index }, 'ingress')
    )
      return;
    [this.#ifindex, this.#known] = [undefined, new Map<string, PeerTimers>()];
    this.dueAt = 0;
    setMeshDevice(this.#object.maps, link?.index ?? 0);
    const ifindex = await openDevice(this.#netlink, this.#object, name);
    setMeshDevice(this.#object.maps, ifindex);
    const { publicKey, port } = await readDevice(name);
    if (publicKey !== this.#key.publicKey || port !== MESH_PORTS.udp)
      await setKey(name, { file: this.#key.file, port: MESH_PORTS.udp });
    [this.#ifindex, this.session] = [ifindex, randomBytes(4).toString('hex')];
  }

  async remove(): Promise<void> {
    if (this.#ifindex === 0) return;
    await removeMeshDevice(this.#object);
    this.#ifindex = 0;
  }

  /** Replaces the peers, by public key. Those that stay keep their sessions, and the endpoints from which they send. */
  async setPeers(wanted: ReadonlyMap<string, DevicePeer>): Promise<void> {
    const before = this.#known;
    const known = new Map([...wanted].map(([key, peer]) => [key, this.#updateTimers(before.get(key), peer)]));
    const isChanged =
      known.size !== before.size || [...known].some(([key, each]) => before.get(key) !== each);
    const due = chooseDue([...known.values()]);
    if (isChanged || due.size > 0) await this.#write(wanted, known, due);
    this.#known = known;
    this.dueAt = nextDue([...known.values()]);
  }

  /** Writes the peers to the device, and renews those in `due` that need it. */
  async #write(
    wanted: ReadonlyMap<string, DevicePeer>,
    known: ReadonlyMap<string, PeerTimers>,
    due: ReadonlySet<PeerTimers>,
  ): Promise<void> {
    const { peers: present } = await readDevice(MESH_DEVICE);
    const kept = new Map<string, WireguardPeer>();
    for (const [key, peer] of wanted) {
      const [found, state] = [present.get(key), known.get(key)!];
      const isKept =
        found !== undefined &&
        (!due.has(state) || hasNewHandshake(found, state) || isUntouched(found, peer, state));
      if (isKept && hasAddresses(found, peer)) kept.set(key, { ...peer, endpoint: found.endpoint });
      if (due.has(state)) state.freshAt = monotonicClock.now();
    }
    // The first call removes all peers that are not kept, and the second one adds the wanted ones again.
    await setPeers(MESH_DEVICE, kept, present);
    await setPeers(MESH_DEVICE, new Map([...wanted, ...kept]), kept);
  }

  /** Returns the updated state of a peer. It is a new object only if the peer is new, or its facts have changed. */
  #updateTimers(known: PeerTimers | undefined, peer: DevicePeer): PeerTimers {
    const [facts, now] = [peerFacts(peer), monotonicClock.now()];
    const { canDial, isAnswering } = peer;
    if (known?.facts !== facts) return { facts, newAt: now, freshAt: now, canDial, isAnswering };
    if (known.isAnswering || isAnswering) known.freshAt = now;
    return Object.assign(known, { canDial, isAnswering });
  }
}

/** Whether a peer is in the quick phase, in which it is renewed every second. */
function isQuick({ newAt, canDial }: PeerTimers): boolean {
  return canDial && monotonicClock.now() < newAt + QUICK_MS;
}

/** Returns the peers that have neither answered nor been added within their interval. */
function chooseDue(all: readonly PeerTimers[]): Set<PeerTimers> {
  const now = monotonicClock.now();
  const due = all.filter((known) => now >= known.freshAt + (isQuick(known) ? RENEW_MS : SLOW_MS));
  const slow = due.filter((known) => !isQuick(known)).toSorted((a, b) => a.freshAt - b.freshAt);
  return new Set([...due.filter(isQuick), ...slow.slice(0, RENEWALS)]);
}

/** Returns the time at which the next renewal may be due. It is Infinity if all peers answer. */
function nextDue(all: readonly PeerTimers[]): number {
  const [silent, now] = [all.filter(({ isAnswering }) => !isAnswering), monotonicClock.now()];
  // This also applies to peers without `canDial`, because that can change at any time.
  if (silent.some(({ newAt }) => now < newAt + QUICK_MS)) return now;
  if (silent.length > RENEWALS) return now + 2 * SLOW_MS;
  return Math.min(...silent.map(({ freshAt }) => freshAt)) + SLOW_MS;
}

type ConfiguredPeer = NonNullable<ReturnType<WireguardConfiguration['peers']['get']>>;

function hasAddresses(found: ConfiguredPeer, peer: DevicePeer): boolean {
  return found.allowedIps.toSorted().join() === peer.allowedIps.toSorted().join();
}

/**
 * Returns whether a peer has had a recent handshake. Such a peer is not renewed, because that would end a session that
 * works. If only the peer can reach this host, and not the reverse, the peer would not notice that the session has
 * ended.
 */
function hasNewHandshake(found: ConfiguredPeer, known: PeerTimers): boolean {
  const since = isQuick(known)
    ? Math.floor(Date.now() / 1000) - PROOF_SECONDS
    : (Date.now() - SLOW_MS) / 1000;
  return found.handshakeAt >= since;
}

/**
 * Returns whether a peer is still as it was added. Renewing it would change nothing but the moment of its next
 * handshake.
 */
function isUntouched(found: ConfiguredPeer, peer: DevicePeer, known: PeerTimers): boolean {
  return !isQuick(known) && !found.hasHandshake && found.endpoint === peer.endpoint;
}
