/** Turns the rules on Docker's own bridges on and off in the running agent, and reports the containers that are cut off. */
import { type api, KeyedLock, monotonicClock, UserError } from '../../base/core/index.ts';
import { BridgePhase } from '../../bpf/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import { isChosen, releaseBridges, saveChoice } from './choice.ts';
import type { Waiting } from './containers.ts';
import { DockerState } from './docker-state.ts';
import { driverAdvice } from './driver-labels.ts';
import { Gate } from './gate.ts';
import { optionAdvice } from './options.ts';
import { requireOnHost, requireQueryGate, requireSupport } from './requirements.ts';
import { BridgeWatch, type WatchSources } from './watch.ts';

/** Each container waits for a moment when it starts. A longer wait than this is reported. */
const USUAL_WAIT_MS = 5_000;
const EARLY_QUERIES =
  'a new container can send DNS queries before its rules hold; use a kernel with BTF, or `weir adopt`';

/** A container that has no network on a bridge, because weir cannot apply its rules. */
export interface CutOff {
  /** Undefined if the container is not known. `name` is then that of its port. */
  containerId: string | undefined;
  name: string;
  reason: string;
}

interface Sources extends WatchSources {
  files: DockerFiles;
}

export class Bridges {
  readonly #sources: Sources;
  readonly #changes = new KeyedLock();
  #watch: BridgeWatch | undefined;

  constructor(sources: Sources) {
    this.#sources = sources;
  }

  /** Whether the rules hold on the bridges now. */
  get isOn(): boolean {
    return this.#watch !== undefined;
  }

  get cutOff(): CutOff[] {
    const isLate = ({ since }: Waiting): boolean => monotonicClock.now() - since > USUAL_WAIT_MS;
    const all = (this.#watch?.containers.waiting ?? [])
      .filter((each) => each.refusal ?? isLate(each))
      .map(toCutOff);
    return [...new Map(all.map((each) => [each.name, each])).values()];
  }

  /** Whether a container has its rules on a bridge, or waits for them. */
  covers(id: string): boolean {
    return (
      this.isOn && new DockerState().read()?.endpoints.some(({ containerId }) => containerId === id) === true
    );
  }

  view(): api.Bridges {
    const bridged = this.#sources.endpoints.list().filter(({ port }) => port !== undefined);
    return {
      on: this.isOn,
      containers: new Set(bridged.map(({ containerId }) => containerId)).size,
      cutOff: this.cutOff.map(({ name, reason }) => ({ name, reason })),
    };
  }

  /**
   * Throws if the rules cannot be turned on or off.
   * @error BRIDGES_FIXED A command would turn the rules on Docker's bridges on or off, but the setting `bridges` says the
   * opposite. Change or remove the setting, and restart the agent.
   */
  requirePossible(isOn: boolean): void {
    const { config, files } = this.#sources;
    if (config.bridges !== 'manual' && isChosen(config) !== isOn) {
      const hint = 'change or remove that setting, and restart the agent';
      throw new UserError('BRIDGES_FIXED', `the setting bridges is ${config.bridges}`, { hint });
    }
    if (!isOn || this.isOn) return;
    requireSupport(files);
    if (config.bridges === 'manual') requireQueryGate();
  }

  /** Turns the rules on or off. Durable and in effect when it resolves. Idempotent. */
  turn(isOn: boolean): Promise<void> {
    const { config } = this.#sources;
    return this.#changes.run('', async () => {
      this.requirePossible(isOn);
      const wasChosen = isChosen(config);
      await saveChoice(config, isOn);
      if (!isOn) return this.#stop();
      await this.#start().catch(async (error: unknown) => {
        if (!wasChosen) await saveChoice(config, false).then(() => this.#stop());
        throw error;
      });
    });
  }

  /** Continues with the stored choice after a start of the agent. */
  resume(): Promise<void> {
    const { config } = this.#sources;
    return this.#changes.run('', async () => {
      if (isChosen(config)) await this.#start();
      else if (this.#sources.networks.bridges().length > 0 || Gate.exists) await this.#stop();
      await saveChoice(config, isChosen(config));
    });
  }

  status(): api.Component | undefined {
    if (this.#watch === undefined)
      return isChosen(this.#sources.config)
        ? { state: 'warning', message: "rules do not hold on all of Docker's bridges yet" }
        : undefined;
    this.#watch.wake();
    const lines = this.cutOff.map(({ name, reason }) => `${name} is cut off: ${reason}`);
    if (lines.length > 0) return { state: 'failure', message: lines.join('; ') };
    const { endpoints } = this.#sources;
    const advice = endpoints
      .containers()
      .flatMap(({ id, name, labels }) =>
        driverAdvice(labels, endpoints.ofContainer(id)).map((text) => `${name}: ${text}`),
      );
    advice.push(...this.#sources.networks.bridges().flatMap(optionAdvice));
    const { queryFailure } = this.#watch.gate;
    if (queryFailure !== undefined) advice.push(`${EARLY_QUERIES} (${queryFailure})`);
    if (advice.length > 0) return { state: 'warning', message: [...new Set(advice)].join('; ') };
    const count = this.view().containers;
    return {
      state: 'ok',
      message: `rules hold on Docker's bridges, for ${count} container${count === 1 ? '' : 's'}`,
    };
  }

  /** Stops following Docker. The rules stay in force. */
  close(): Promise<void> {
    return this.#changes.run('', async () => this.#watch?.close());
  }

  async #start(): Promise<void> {
    if (this.#watch !== undefined) return;
    requireOnHost();
    const watch = new BridgeWatch(this.#sources);
    await watch.start().catch((error: unknown) => watch.close().then(() => Promise.reject(error as Error)));
    this.#watch = watch;
  }

  async #stop(): Promise<void> {
    const { datapath, endpoints, networks, onStarting } = this.#sources;
    const { maps } = datapath.object;
    await this.#watch?.close();
    this.#watch = undefined;
    // A port that still has its programs would drop the packets of one that has lost them.
    maps.bridges.set(0, { ...maps.bridges.get(0)!, phase: BridgePhase.PHASE_PASSING });
    this.#sources.holdQueries([]);
    releaseBridges(this.#sources.config.bpffs);
    maps.published.replace([]);
    await Promise.all(endpoints.list().flatMap(({ key, port }) => (port ? endpoints.remove(key) : [])));
    for (const { id } of networks.bridges()) await networks.removeBridge(id);
    onStarting.emit();
  }
}

function toCutOff({ device, endpoint, refusal }: Waiting): CutOff {
  const reason =
    refusal?.reason ?? (endpoint ? 'it waits for its rules' : 'Docker has no record of this port');
  return { containerId: endpoint?.containerId, name: endpoint?.name ?? device, reason };
}
