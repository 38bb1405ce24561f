/**
 * Detects hosts of the cluster that have failed, so that services and DNS names stop sending clients to their
 * containers. This file runs two background tasks: one sends probes, which are test packets on the same path as those
 * of containers, and one checks the TCP ports of the other agents. `HostHealth` holds the results. The names of
 * unreachable hosts are saved, so that they get no traffic after a restart of this agent either.
 */
import { probeSize } from './findings.ts';
import type { Log, Subsystem, Supervisor, Task } from '../../../base/core/index.ts';
import type { ProbedHost, ProbeTransport } from '../../../cluster/index.ts';
import type { HostPath } from '../../../network/datapath/index.ts';
import type { Store } from '../../../base/kvstore/index.ts';
import type { HostHealth } from './host-health.ts';

/** Key of the unreachable hosts in the local store, so that they get no traffic after a restart of this agent. */
const UNREACHABLE = 'cluster/health/unreachable';
const MAX_RETRY_MS = 1_000;
/** The interval for checking for other hosts while there is none. */
const ALONE_MS = 1_000;

export interface ProbingOptions {
  health: HostHealth;
  /** The transport for probes. It is closed with the subsystem. `boot` is a number that changes when this host reboots. */
  transport: ProbeTransport & Disposable & { boot: number };
  /** Returns the path to each other host, by name. It returns the same object until a path changes. */
  paths: () => ReadonlyMap<string, HostPath>;
  /** Whether a network of the cluster has IPv6. */
  hasIpv6: () => boolean;
  /** Whether a host answers probes. */
  answers: (node: string) => boolean;
  local: Pick<Store, 'get' | 'put'>;
  supervisor: Supervisor;
  log: Log;
}

export class Probing implements Subsystem {
  readonly #options: ProbingOptions;
  #paths: ReadonlyMap<string, HostPath> | undefined;
  #hasIpv6 = false;
  #stored: string[] = [];
  #tasks: Task[] = [];

  constructor(options: ProbingOptions) {
    this.#options = options;
    options.health.boot = options.transport.boot;
  }

  /** Restores which hosts were unreachable. Call it after the other hosts are restored. */
  async restore(): Promise<void> {
    const { local, health } = this.#options;
    this.#stored = ((await local.get(UNREACHABLE))?.value as string[] | undefined) ?? [];
    this.#updateTargets(this.#stored);
    health.onChange.emit();
  }

  serve(): void {
    const { supervisor, health } = this.#options;
    const start = (name: string, run: () => number | Promise<number>): Task =>
      supervisor.start({ name, run, maxRetryMs: MAX_RETRY_MS });
    const checking = start('check the ports of other hosts', () => this.#check());
    this.#tasks = [checking, start('probe other hosts', () => this.#probe())];
    health.prober.onChange.add((hosts) => {
      for (const host of hosts) this.#log(host);
      checking.wake();
    });
  }

  async close(): Promise<void> {
    const [, probing] = this.#tasks.map((task) => task.stop());
    await probing; // The port checks are not awaited, because one may run until its timeout.
    this.#options.transport[Symbol.dispose]();
  }

  #probe(): number {
    const { health, transport } = this.#options;
    this.#updateTargets();
    const delayMs = health.prober.round(transport);
    return health.prober.hosts.size > 0 ? delayMs : ALONE_MS;
  }

  /** Gives the prober the current hosts if a path has changed. New hosts that are in `unreachable` start in that state. */
  #updateTargets(unreachable?: readonly string[]): void {
    const { health, answers } = this.#options;
    const [paths, hasIpv6] = [this.#options.paths(), this.#options.hasIpv6()];
    if (paths === this.#paths && hasIpv6 === this.#hasIpv6) return;
    [this.#paths, this.#hasIpv6] = [paths, hasIpv6];
    const targets = [...paths]
      .filter(([name]) => answers(name))
      .map(([name, path]) => [name, { address: path.address, mtu: probeSize(path, hasIpv6) }] as const);
    health.prober.set(new Map(targets), unreachable);
  }

  /** Stores which hosts are unreachable, and checks the next TCP ports. Returns the time until the next call, in ms. */
  async #check(): Promise<number> {
    const { health, paths, local } = this.#options;
    health.review(paths().keys());
    const unreachable = [...paths().keys()].filter((name) => health.isUnreachable(name));
    if (unreachable.join() !== this.#stored.join()) {
      this.#stored = unreachable;
      await local.put(UNREACHABLE, unreachable);
    }
    return health.channels.run();
  }

  #log({ name: host, state }: ProbedHost): void {
    const { log } = this.#options;
    if (state === 'unreachable')
      log.warn('another host does not answer: its containers are not used', { host });
    else log.info('another host answers', { host });
  }
}
