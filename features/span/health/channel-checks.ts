/**
 * Checks the TCP port on which the agents of other hosts listen, a few hosts at a time. If it is open on a host that
 * answers no probes, the host runs and the tunnel is blocked.
 */
import { probePort, PEER_CHANNEL_PORT, Rotation } from '../../../cluster/index.ts';
import type { PortState, ProbedHost, Prober } from '../../../cluster/index.ts';

const EVERY_MS = 4_000;
/** Until the second check of a port that does not answer. */
const REPEAT_MS = 200;
/** Up to this number, each run checks all hosts. Above it, one in turns: a connection costs far more than a probe. */
const FEW = 8;
/** Hosts with a problem per run. */
const WITH_PROBLEM = 16;

interface Result {
  state: PortState;
  /** Whether the check before had the same result. */
  isRepeated: boolean;
  /** For a port that refuses: whether the host has reported a running agent since the check before. */
  hasAgent: boolean;
  reply: ProbedHost['reply'];
}

export class ChannelChecks {
  readonly #prober: Prober;
  readonly #check: typeof probePort;
  readonly #results = new WeakMap<ProbedHost, Result>();
  readonly #all = new Rotation();
  readonly #failing = new Rotation();

  constructor(prober: Prober, check = probePort) {
    this.#prober = prober;
    this.#check = check;
    prober.onChange.add((hosts) => {
      for (const host of hosts) this.#results.delete(host);
    });
  }

  /** Returns undefined if it is not known yet. A port that refuses connections although the agent runs is `blocked`. */
  stateOf(host: ProbedHost): PortState | undefined {
    const result = this.#results.get(host);
    if (result === undefined || result.state === 'open' || host.state === 'unreachable') return result?.state;
    if (!result.isRepeated) return undefined;
    return result.hasAgent ? 'blocked' : result.state;
  }

  /** Checks the next hosts. Returns the time until the next call, in ms. */
  async run(): Promise<number> {
    const hosts = [...this.#prober.hosts.values()];
    const stateOf = (host: ProbedHost): PortState => this.#results.get(host)?.state ?? 'open';
    const failing = hosts.filter((host) => host.state === 'unreachable' || stateOf(host) !== 'open');
    const chosen = [
      ...this.#all.take(hosts, hosts.length > FEW ? 1 : FEW),
      ...this.#failing.take(failing, WITH_PROBLEM),
    ];
    await Promise.all([...new Set(chosen)].map((host) => this.#update(host)));
    const isUnclear = chosen.some((host) => stateOf(host) === 'blocked' && this.stateOf(host) === undefined);
    return isUnclear ? REPEAT_MS : EVERY_MS;
  }

  async #update(host: ProbedHost): Promise<void> {
    const before = host.state;
    const state = await this.#check(host.address, PEER_CHANNEL_PORT);
    if (host.state !== before) return;
    const [last, { reply }] = [this.#results.get(host), host];
    const isRepeated = last?.state === state;
    const hasAgent = isRepeated && (reply === last.reply ? last.hasAgent : reply?.idleSeconds === 0);
    this.#results.set(host, { state, isRepeated, hasAgent, reply });
  }
}
