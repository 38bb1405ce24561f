/** Finds the hosts to which this one cannot send packets with the newest key. */
import { monotonicClock } from '../../../base/core/index.ts';
import { wireguardDevice } from '../../../network/datapath/index.ts';
import type { Datapath, WireguardDevice } from '../../../network/datapath/index.ts';
import type { Setting } from './setting.ts';

/** Time after which a missing key or handshake is a problem. WireGuard repeats a handshake after five seconds. */
const HANDSHAKE_MS = 7_000;
const MAX_NAMES = 3;

export class AwaitedHosts {
  readonly #hosts: Pick<Datapath['hosts'], 'facts' | 'keys'>;
  readonly #isDown: (host: string) => boolean;
  #text = '';
  #since = 0;
  #isLate = false;

  constructor(hosts: Pick<Datapath['hosts'], 'facts' | 'keys'>, isDown: (host: string) => boolean) {
    this.#hosts = hosts;
    this.#isDown = isDown;
  }

  get isEmpty(): boolean {
    return this.#text === '';
  }

  /** Whether the hosts have changed recently, so that a handshake is likely to follow. */
  get isRecent(): boolean {
    return !this.isEmpty && monotonicClock.now() - this.#since < HANDSHAKE_MS;
  }

  /** Describes the hosts, if this one has waited longer than a handshake takes. */
  get problem(): string | undefined {
    return this.#isLate ? this.#text : undefined;
  }

  update(setting: Setting, devices: readonly WireguardDevice[]): void {
    const text = this.#describe(setting, devices);
    if (text !== this.#text) this.#since = monotonicClock.now();
    this.#text = text;
    this.#isLate = !this.isEmpty && (this.#isLate || !this.isRecent);
  }

  #describe({ phase, generations }: Setting, devices: readonly WireguardDevice[]): string {
    const { facts, keys } = this.#hosts;
    const generation = generations.at(-1);
    if (generation === undefined || phase === 'accepting' || phase === 'stopping') return '';
    if (facts === undefined) return 'is starting';
    const connected = devices.find((device) => device.generation === generation)?.connected;
    const newest = keys.filter((key) => key.generation === generation);
    const withKey = new Set(newest.map(({ host }) => host));
    const keyless = [...facts.keys()].filter((host) => !withKey.has(host));
    const silent = newest
      .filter(({ publicKey }) => connected?.has(publicKey) !== true)
      .map(({ host }) => host);
    const advice = `allow UDP port ${wireguardDevice(generation).port} between the hosts`;
    const down = [...keyless, ...silent].filter(this.#isDown);
    const running = (names: string[]): string[] => names.filter((name) => !down.includes(name));
    const reasons = [
      [down, 'waits for', ': no answer to probes, see `weir health`'],
      [running(keyless), 'has no key of', ''],
      [running(silent), 'has no handshake with', `: ${advice}`],
    ] as const;
    return reasons
      .filter(([names]) => names.length > 0)
      .map(([names, before, after]) => `${before} ${joinNames(names)}${after}`)
      .join('; ');
  }
}

function joinNames(names: readonly string[]): string {
  const more = names.length - MAX_NAMES;
  return names.toSorted().slice(0, MAX_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
