/** Decides whether the containers of another host get traffic: by probes, or by the shared store for hosts without them. */
import { Listeners } from '../../../base/core/index.ts';
import { Prober } from '../../../cluster/index.ts';
import type { Nodes, ProbedHost } from '../../../cluster/index.ts';
import { ChannelChecks } from './channel-checks.ts';

/** Time without an agent after which the states of a host's backends are too old. */
const STOPPED_SECONDS = 30;
/** An agent that runs sends probes more often. */
const RUNNING_SECONDS = 2;

export class HostHealth {
  readonly prober: Prober;
  readonly channels: ChannelChecks;
  /** Called when `isLost` may have changed. */
  readonly onChange = new Listeners();
  /** Changes when this host reboots. Undefined while it answers no probes. */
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
