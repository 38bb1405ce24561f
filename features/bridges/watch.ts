/**
 * Keeps the rules in force on Docker's bridges, for as long as they are turned on. Each change of the host's links or of
 * Docker's records starts an update.
 *
 * The start must not disturb containers that already run. So all ports first get their programs, which let everything pass.
 * Then the open connections get their entries, and one write turns the rules on for all. The gate comes last.
 */
import { basename } from 'node:path';
import { monotonicClock, type Supervisor, type Task } from '../../base/core/index.ts';
import { watchPacketFilters } from '../../base/kernel/index.ts';
import { BridgePhase } from '../../bpf/index.ts';
import { type Endpoint, randomMac } from '../../network/datapath/index.ts';
import { BridgedContainers, type ContainerSources } from './containers.ts';
import { DockerState } from './docker-state.ts';
import { Gate } from './gate.ts';
import { addOpenConnections, type ConnectionSources } from './open-connections.ts';
import { HostPorts } from './ports.ts';
import { PublishedPorts } from './published.ts';
import type { BridgesConfig } from './settings.ts';

const IDLE_MS = 30_000;
/** While a port waits, the pause between updates grows from the first of these to the second. */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [10, 2_000];
/** Linux keeps this many characters of a program's name. */
const COMMAND_LENGTH = 15;
const NO_MAC = '00:00:00:00:00:00';

export interface WatchSources extends ContainerSources, ConnectionSources {
  config: BridgesConfig & { bpffs: string };
  supervisor: Supervisor;
}

export class BridgeWatch {
  readonly containers: BridgedContainers;
  readonly gate: Gate;
  readonly #sources: WatchSources;
  readonly #host: HostPorts;
  readonly #docker = new DockerState(() => this.wake());
  readonly #published: PublishedPorts;
  readonly #watches: Disposable[];
  #task: Task | undefined;

  constructor(sources: WatchSources) {
    const { netlink, object } = sources.datapath;
    this.#sources = sources;
    this.gate = new Gate(sources.config.bpffs);
    this.containers = new BridgedContainers(sources);
    this.#published = new PublishedPorts(object.maps.published);
    this.#watches = [
      netlink.watch((what, names) => {
        if (what !== 'link') return;
        this.#host.refresh(names);
        this.wake();
      }),
      watchPacketFilters(() => void (this.gate.isIntact || this.wake())),
    ];
    this.#host = new HostPorts(netlink);
  }

  /** Resolves when the rules hold for the running containers, and new ones wait for theirs. */
  async start(): Promise<void> {
    if (Gate.exists) this.#configure(BridgePhase.PHASE_ENFORCING);
    else await this.#takeOver();
    this.#task = this.#sources.supervisor.start({
      name: "connect the containers on Docker's bridges",
      isVital: true,
      maxRetryMs: MAX_PAUSE_MS,
      run: async () => {
        await this.#update().finally(() => this.gate.write(this.containers.foreign));
        const newest = Math.max(...this.containers.waiting.map(({ since }) => since));
        const waitedMs = monotonicClock.now() - newest;
        return Number.isFinite(waitedMs) ? Math.min(MIN_PAUSE_MS + waitedMs / 4, MAX_PAUSE_MS) : IDLE_MS;
      },
    });
  }

  wake(): void {
    this.#task?.wake();
  }

  /** Stops the updates. Programs and gate stay. */
  async close(): Promise<void> {
    for (const watch of this.#watches) watch[Symbol.dispose]();
    await this.#task?.stop();
    await this.containers.settled();
    this.#docker.close();
    this.gate.close();
  }

  /** Connects the containers that have been running without a gate. */
  async #takeOver(): Promise<void> {
    const bridged = (): Endpoint[] =>
      this.#sources.datapath.endpoints.list().filter(({ isBridged }) => isBridged);
    const before = new Set(bridged());
    // Once rules hold for a container, they are not suspended for the sake of others.
    const isFirst = before.size === 0;
    try {
      this.#configure(isFirst ? BridgePhase.PHASE_PASSING : BridgePhase.PHASE_ENFORCING);
      await this.#update();
      await this.containers.settled();
      if (isFirst) this.#configure(BridgePhase.PHASE_ADOPTING);
      const added = bridged().filter((each) => !before.has(each));
      addOpenConnections(this.#sources, added);
    } finally {
      this.#configure(BridgePhase.PHASE_ENFORCING);
    }
    this.gate.write(this.containers.foreign);
  }

  async #update(): Promise<void> {
    await this.containers.removeEnded(this.#host);
    const records = this.#docker.read();
    if (records !== undefined) {
      this.#configure();
      this.#published.write(records.endpoints.flatMap(({ ports }) => ports));
    }
    this.containers.connectNew(this.#host, records);
    if (records !== undefined) await this.containers.removeBridges(records.bridges);
  }

  /** Writes the settings of the programs. Without a `phase`, that stays. */
  #configure(phase?: number): void {
    const { datapath, dockerd } = this.#sources;
    const { bridges } = datapath.object.maps;
    const before = bridges.get(0)!;
    bridges.set(0, {
      relayCommand: basename(dockerd.current().proxyPath ?? 'docker-proxy').slice(0, COMMAND_LENGTH),
      proxyMac: before.proxyMac === NO_MAC ? randomMac() : before.proxyMac,
      phase: phase ?? before.phase,
    });
  }
}
