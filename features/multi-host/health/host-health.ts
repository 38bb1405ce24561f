/**
 * Decides whether the containers of another host get traffic. Services and DNS names leave out the containers of a
 * "lost" host. A host is lost if it does not answer probes, which are small packets on the same path as those of
 * containers. If there is no probe result for a host, it is lost when its entry in the shared store has been missing
 * for 30 seconds. The datapath answers probes, so a host can be reachable while its agent is stopped.
 */
import { Listeners } from '../../../base/core/index.ts';
import {
  type Nodes,
  type Outage,
  PEER_CHANNEL_PORT,
  type PortState,
  type ProbedHost,
  probePort,
  Prober,
  Rotation,
} from '../../../cluster/index.ts';

/**
 * When a host's agent has been stopped for this long, the health states that it has published are too old, and its
 * containers are not used as backends.
 */
const STOPPED_SECONDS = 30;
/** An agent counts as running if it has sent a probe within this time. Its host reports that in each reply. */
const RUNNING_SECONDS = 2;
/** The number of missed probes after which a nearby host that accepts no connection is no longer awaited. */
const SUSPECT_MISSES = 3;
/** The interval between two runs of `ChannelChecks`. */
const EVERY_MS = 4_000;
/** The time until the second check of a port that does not answer. */
const REPEAT_MS = 200;
/**
 * Up to this number of hosts, each run checks all of them. With more, it checks one in rotation, because a connection
 * costs far more than a probe.
 */
const FEW = 8;
/** The most hosts with a problem that one run checks, in addition to those in the rotation. */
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
  /** The names of the lost hosts at the last `review`, joined by commas. */
  #lost = '';

  constructor(node: string, nodes: Pick<Nodes, 'isLost' | 'isPresent'>) {
    this.#nodes = nodes;
    this.prober = new Prober(node);
    this.channels = new ChannelChecks(this.prober);
    this.prober.onChange.add(() => this.onChange.emit());
  }

  /** Returns the probe results for a host, or undefined if it does not answer probes yet. */
  of(node: string): ProbedHost | undefined {
    return this.prober.hosts.get(node);
  }

  /** Whether a host no longer answers probes. */
  isUnreachable(node: string): boolean {
    return this.of(node)?.state === 'unreachable';
  }

  /**
   * Returns whether the containers of a host cannot be reached. `boot` is the host's boot number when a container was
   * published: after a reboot, that container is gone.
   */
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

  /** Returns why a host may not answer requests; undefined if it runs, or if the probes show nothing. */
  outageOf(node: string): Outage | undefined {
    const host = this.of(node);
    if (host === undefined || host.state === 'unknown') return undefined;
    // If the agent's port is open, only the tunnel is blocked.
    if (host.state === 'unreachable') return this.channels.stateOf(host) === 'open' ? undefined : 'down';
    if (host.misses >= SUSPECT_MISSES + host.lag) return 'suspect';
    return (host.reply?.idleSeconds ?? 0) >= RUNNING_SECONDS ? 'frozen' : undefined;
  }

  /**
   * Calls `onChange` if the set of lost hosts differs from the last call. That is needed for hosts without probes,
   * which become lost by a timeout and without an event.
   */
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
  /**
   * Whether the host's probe replies have reported a running agent since the previous check. If so, a port that refuses
   * connections counts as blocked.
   */
  hasAgent: boolean;
  /** The host's latest probe reply at the time of the check. */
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

  /**
   * Returns the state of the port, or undefined if it is not known yet. A port that refuses connections although the
   * agent runs counts as `blocked`.
   */
  stateOf(host: ProbedHost): PortState | undefined {
    const result = this.#results.get(host);
    if (result === undefined || result.state === 'open' || host.state === 'unreachable') return result?.state;
    // Unless the probes have failed too, a failed check is reported only after a second one has had the same result.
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
    const state = await this.#check(host.address, PEER_CHANNEL_PORT, host.reply?.latencyMs);
    if (host.state !== before) return;
    const [last, { reply }] = [this.#results.get(host), host];
    const isRepeated = last?.state === state;
    const hasAgent = isRepeated && (reply === last.reply ? last.hasAgent : reply?.idleSeconds === 0);
    this.#results.set(host, { state, isRepeated, hasAgent, reply });
  }
}
