/** Keeps the WireGuard device to other clusters, and its peers. */
import { randomBytes } from 'node:crypto';
import { monotonicClock } from '../../base/core/index.ts';
import { MESH_PORTS } from '../../cluster/index.ts';
import { type Datapath, MESH_DEVICE, removeMeshDevice, setMeshDevice } from '../../network/datapath/index.ts';
import type { Netlink } from '../../base/kernel/index.ts';
import { openDevice, readDevice, setKey, setPeers } from '../span/index.ts';
import type { WireguardConfiguration, WireguardPeer } from '../span/index.ts';

/**
 * WireGuard repeats a handshake after 5 s, and begins a new one only after 15 s without a reply. A peer that is added again
 * begins one at once. Without an answer, that happens each second for `QUICK_MS` after it is new, and else after each `SLOW_MS`.
 * An answer does not end the quick phase: the other side may be about to add this host again, which ends the session there.
 */
const [RENEW_MS, QUICK_MS, SLOW_MS] = [1_000, 15_000, 30_000];
/** Peers that are added again after each `SLOW_MS`. More take turns, with twice that pause. */
const RENEWALS = 32;
/** Time in which probes get an answer after a handshake, in whole seconds as WireGuard reports it. */
const PROOF_SECONDS = 2;

export interface DevicePeer extends WireguardPeer {
  /** Changes when it has lost its sessions. */
  session: string;
  /** Whether it answers probes. */
  isAnswering: boolean;
  /** Without that, there is no quick phase: adding it again could only destroy the handshake that it has just begun. */
  canDial: boolean;
}

interface Known {
  /** Its endpoint, addresses and session. */
  facts: string;
  /** When these were new, by the monotonic clock. */
  newAt: number;
  canDial: boolean;
  isAnswering: boolean;
  /** When it was last added, or has answered. */
  freshAt: number;
}

function peerFacts({ endpoint, allowedIps, session }: DevicePeer): string {
  return JSON.stringify([endpoint, allowedIps, session]);
}

export class Device {
  /** Changes when the device has lost its sessions, and with each process. */
  session = '';
  /** When `setPeers` has work even if the peers are the same, by the monotonic clock. */
  dueAt = 0;
  readonly #netlink: Netlink;
  readonly #object: Datapath['object'];
  readonly #key: { file: string; publicKey: string };
  #ifindex: number | undefined;
  /** By public key. */
  #known = new Map<string, Known>();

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
    [this.#ifindex, this.#known] = [undefined, new Map<string, Known>()];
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
    const known = new Map([...wanted].map(([key, peer]) => [key, this.#note(before.get(key), peer)]));
    const isChanged =
      known.size !== before.size || [...known].some(([key, each]) => before.get(key) !== each);
    const due = chooseDue([...known.values()]);
    if (isChanged || due.size > 0) await this.#write(wanted, known, due);
    this.#known = known;
    this.dueAt = nextDue([...known.values()]);
  }

  async #write(
    wanted: ReadonlyMap<string, DevicePeer>,
    known: ReadonlyMap<string, Known>,
    due: ReadonlySet<Known>,
  ): Promise<void> {
    const { peers: present } = await readDevice(MESH_DEVICE);
    const kept = new Map<string, WireguardPeer>();
    for (const [key, peer] of wanted) {
      const [found, state] = [present.get(key), known.get(key)!];
      const isKept =
        found !== undefined && (!due.has(state) || isProven(found, state) || isUntouched(found, peer, state));
      if (isKept && hasAddresses(found, peer)) kept.set(key, { ...peer, endpoint: found.endpoint });
      if (due.has(state)) state.freshAt = monotonicClock.now();
    }
    await setPeers(MESH_DEVICE, kept, present);
    await setPeers(MESH_DEVICE, new Map([...wanted, ...kept]), kept);
  }

  #note(known: Known | undefined, peer: DevicePeer): Known {
    const [facts, now] = [peerFacts(peer), monotonicClock.now()];
    const { canDial, isAnswering } = peer;
    if (known?.facts !== facts) return { facts, newAt: now, freshAt: now, canDial, isAnswering };
    if (known.isAnswering || isAnswering) known.freshAt = now;
    return Object.assign(known, { canDial, isAnswering });
  }
}

function isQuick({ newAt, canDial }: Known): boolean {
  return canDial && monotonicClock.now() < newAt + QUICK_MS;
}

function chooseDue(all: readonly Known[]): Set<Known> {
  const now = monotonicClock.now();
  const due = all.filter((known) => now >= known.freshAt + (isQuick(known) ? RENEW_MS : SLOW_MS));
  const slow = due.filter((known) => !isQuick(known)).toSorted((a, b) => a.freshAt - b.freshAt);
  return new Set([...due.filter(isQuick), ...slow.slice(0, RENEWALS)]);
}

function nextDue(all: readonly Known[]): number {
  const [silent, now] = [all.filter(({ isAnswering }) => !isAnswering), monotonicClock.now()];
  // also without `canDial`, which can change at any time
  if (silent.some(({ newAt }) => now < newAt + QUICK_MS)) return now;
  if (silent.length > RENEWALS) return now + 2 * SLOW_MS;
  return Math.min(...silent.map(({ freshAt }) => freshAt)) + SLOW_MS;
}

type Found = NonNullable<ReturnType<WireguardConfiguration['peers']['get']>>;

function hasAddresses(found: Found, peer: DevicePeer): boolean {
  return found.allowedIps.toSorted().join() === peer.allowedIps.toSorted().join();
}

/** A peer with a recent handshake stays: if only the other side can reach this one, it would not notice the removal. */
function isProven(found: Found, known: Known): boolean {
  const since = isQuick(known)
    ? Math.floor(Date.now() / 1000) - PROOF_SECONDS
    : (Date.now() - SLOW_MS) / 1000;
  return found.handshakeAt >= since;
}

/** Adding such a peer again would change nothing but the moment of its next handshake. */
function isUntouched(found: Found, peer: DevicePeer, known: Known): boolean {
  return !isQuick(known) && !found.hasHandshake && found.endpoint === peer.endpoint;
}
