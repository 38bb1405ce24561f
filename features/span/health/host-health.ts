/** Decides whether the containers of another host get traffic: by probes, or by the shared store for hosts without them. */
import { Listeners } from '../../../base/core/index.ts';
import {
  type Nodes,
  PEER_CHANNEL_PORT,
  type PortState,
  type ProbedHost,
  probePort,
  Prober,
  Rotation,
} from '../../../cluster/index.ts';

/** Time without an agent after which the states of a host's backends are too old. */
const STOPPED_SECONDS = 30;
/** The time without probes after which an agent counts as stopped. */
const RUNNING_SECONDS = 2;
const EVERY_MS = 4_000;
/** The time until the second check of a port that does not answer. */
const REPEAT_MS = 200;
/**
 * The most hosts that each run checks all of. With more, it checks one in turns: a connection costs far more than a
 * probe.
 */
const FEW = 8;
/** The hosts with a problem that one run checks. */
const WITH_PROBLEM = 16;

export class HostHealth {
  readonly prober: Prober;
  readonly channels: ChannelChecks;
  /** Called when `isLost` may have changed. */
  readonly onChange = new Listeners();
  /** A number that changes when this host reboots. Undefined while it answers no probes. */
  boot: number | undefined;
  /** Hosts that have answered with the certificate of another cluster. */
  readonly inOtherCluster = new Set<string>();
  readonly #nodes: Pick<Nodes, 'isLost' | 'isPresent'>;
  #lost = '';

  constructor(node: string, nodes: Pick<Nodes, 'isLost' | 'isPresent'>) {
    this.#nodes = nodes;
    this.prober = new Prober(node);
    this.channels = new ChannelChecks(this.prober);
    this.prober.onChange.add(() => this.onChange.emit());
  }

  /** Returns undefined for a host of a version without probes. */
  of(node: string): ProbedHost | undefined {
    return this.prober.hosts.get(node);
  }

  /** Whether a host has stopped to answer probes. */
  isUnreachable(node: string): boolean {
    return this.of(node)?.state === 'unreachable';
  }

  /** Whether a container cannot be reached. `boot` is that of its host when it was published. */
  isLost(node: string, boot?: number): boolean {
    const host = this.of(node);
    if (host === undefined || host.state === 'unknown') return this.#nodes.isLost(node);
    return host.state === 'unreachable' || (boot !== undefined && boot !== host.reply?.boot);
  }

  /** Whether a host answers, but has had no agent for longer than a restart takes. */
  isStopped(node: string): boolean {
    return (this.#idleSeconds(node) ?? 0) > STOPPED_SECONDS && !this.#nodes.isPresent(node);
  }

  /** Whether a host is reachable and its agent runs. */
  isReady(node: string): boolean {
    const hasAgent = (this.#idleSeconds(node) ?? Infinity) < RUNNING_SECONDS;
    return !this.isUnreachable(node) && (hasAgent || this.#nodes.isPresent(node));
  }

  /** Calls `onChange` if other hosts are lost than at the last call. Those without probes are lost by a timeout. */
  review(nodes: Iterable<string>): void {
    const lost = [...nodes].filter((node) => this.isLost(node)).join();
    if (lost === this.#lost) return;
    this.#lost = lost;
    this.onChange.emit();
  }

  #idleSeconds(node: string): number | undefined {
    const host = this.of(node);
    return host?.state === 'reachable' ? host.reply?.idleSeconds : undefined;
  }
}

interface Result {
  state: PortState;
  /** Whether the check before had the same result. */
  isRepeated: boolean;
  /** For a port that refuses: whether the host has reported a running agent since the check before. */
  hasAgent: boolean;
  reply: ProbedHost['reply'];
}

/**
 * Checks the TCP port on which the agents of other hosts listen, a few hosts at a time. If it is open on a host that
 * answers no probes, the host runs and the tunnel is blocked.
 */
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
