/**
 * The process of the DaemonSet's pod. In a loop, it starts an agent on the node if none runs (host.ts), brings that
 * agent into weir's cluster (membership.ts), and does what `weir kubernetes install` would. The Helm chart runs one
 * such pod on each node, so that weir needs no installation by hand. The pod is ready while the agent is in the cluster
 * and new pods can start on the node.
 */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, CommandError, NotRunning, usage } from '../../../base/command/index.ts';
import { type api } from '../../../base/core/index.ts';
import { clusterAnswers, JOIN_PORT, probePort } from '../../../cluster/index.ts';
import { ApiClient } from '../client/api.ts';
import { NODES } from '../install/nodes.ts';
import { adviceForChart } from './advice.ts';
import { withHostName } from './host-name.ts';
import {
  copyTree,
  hasOwnInstallation,
  kubeletServer,
  nodeFiles,
  removeTree,
  startOnNode,
  supplyLoopback,
} from './host.ts';
import { Membership, type MembershipOptions } from './membership.ts';
import { Roster } from './roster.ts';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
/**
 * A folder in the node's /run/weir, which the chart mounts at the same path. It has the agent's token and the last
 * installation's options.
 */
const FOLDER = '/run/weir/daemon-set';
const [TOKEN, INSTALLED] = [`${FOLDER}/token`, `${FOLDER}/installed.json`];
/**
 * The readiness probe succeeds if the first file exists. Otherwise it prints the second, which has the last line of the
 * log.
 */
const [READY, STATE] = ['/tmp/ready', '/tmp/state'];
/**
 * The delay before the next step, in each state of the pod. `keeper` applies on the node that creates tokens and evicts
 * deleted nodes (membership.ts). It also applies while the agent reports that new pods cannot start.
 */
const EVERY_MS = { starting: 200, waiting: 2_000, keeper: 5_000, member: 15_000, failing: 10_000 };

/**
 * The node may have an agent that neither systemd nor this pod has started. If that agent stops answering, the pod
 * waits this long for it to return, and then starts its own.
 */
const RESTART_MS = 60_000;

export interface PodOptions {
  nodeName: string;
  address: string;
  secret: string;
  server?: string;
  subnet?: string[];
  binDir?: string;
  confDir?: string;
  cleanup?: true;
  /** Flags of the agent. */
  settings: string[];
}

interface Sources {
  agent: Client;
  /** Installs weir for Kubernetes, and resolves to the text for the log after the agent's restart. */
  install: (request: api.KubernetesInstallRequest) => Promise<string>;
  log: (line: string) => void;
}

const readAccount = (name: string): string => readFileSync(`${ACCOUNT}/${name}`, 'utf8').trim();

const pause = (ms: number, signal: AbortSignal): Promise<void> =>
  sleep(ms, undefined, { signal }).catch(() => undefined);

function nodeLister(client: ApiClient): MembershipOptions['listNodes'] {
  return async () => {
    const list = await client.request('GET', NODES.path);
    return (list as { items: { metadata: { labels?: object } }[] }).items.map((item) => ({
      ...NODES.reduce(item),
      isControlPlane: 'node-role.kubernetes.io/control-plane' in (item.metadata.labels ?? {}),
    }));
  };
}

class Pod {
  readonly #options: PodOptions;
  readonly #parts: Sources;
  readonly #server: string;
  readonly #membership: Membership;
  /** The agent that this pod has started; undefined if the node has its own. */
  #agent: ChildProcess | undefined;
  #lastLine = '';
  /** When an agent has last answered. */
  #answered = -Infinity;
  /**
   * The reason why new pods could not start at the last step, as the agent has reported it. The pod repeats the
   * installation as a repair only if the reason is new.
   */
  #lastObstacle: string | undefined;

  constructor(options: PodOptions, parts: Sources) {
    this.#options = options;
    this.#parts = parts;
    this.#server = options.server ?? kubeletServer();
    if (!URL.canParse(this.#server) || !this.#server.startsWith('https://'))
      throw usage(
        `the API server ${this.#server} is no https:// URL`,
        'write one such as https://192.0.2.1:6443',
      );
    const client = new ApiClient(() => ({
      server: new URL(this.#server),
      tls: { ca: Buffer.from(readAccount('ca.crt')) },
      token: readAccount('token'),
    }));
    this.#membership = new Membership({
      ...parts,
      node: options.nodeName,
      address: options.address,
      roster: new Roster(client, readAccount('namespace'), options.secret),
      listNodes: nodeLister(client),
      admitsHosts: async (address) => (await probePort(address, JOIN_PORT)) === 'open',
      clusterAnswers,
      now: () => performance.now(),
    });
  }

  /** Runs until `stop` aborts. Rejects if the pod's agent exits, so that Kubernetes shows and counts the restart. */
  async run(stop: AbortSignal): Promise<void> {
    const failure = new AbortController();
    const signal = AbortSignal.any([stop, failure.signal]);
    const ended = once(signal, 'abort');
    const startAgent = (): void => {
      copyTree();
      const flags = withHostName(this.#options.nodeName, this.#options.settings, nodeFiles);
      this.#agent = startOnNode(['agent', ...flags]).once('exit', (code, name) =>
        failure.abort(name ?? `exit code ${code}`),
      );
    };
    while (!signal.aborted)
      await Promise.race([ended, this.#attempt(startAgent).then((ms) => pause(ms, signal))]);
    if (failure.signal.aborted) throw new CommandError(`the agent has ended with ${failure.signal.reason}`);
    if (this.#agent?.kill('SIGTERM') === true) await once(this.#agent, 'exit');
  }

  /** Removes weir from the node, and then waits, because a DaemonSet restarts a pod that exits. */
  async cleanUp(stop: AbortSignal): Promise<void> {
    const { log } = this.#parts;
    if (hasOwnInstallation()) log('weir is installed on this node, and stays');
    else {
      copyTree();
      const [code] = await once(startOnNode(['cleanup', ...this.#options.settings]), 'exit');
      if (code !== 0) throw new CommandError('weir cleanup has failed');
      removeTree();
      await this.#membership.resign();
      log('removed weir from this node');
    }
    writeFileSync(READY, '');
    while (!stop.aborted) await pause(EVERY_MS.member, stop);
  }

  /** Runs one step, and starts an agent if none runs. Resolves to the delay of the next attempt. */
  async #attempt(startAgent: () => void): Promise<number> {
    try {
      shareToken();
      return await this.#step();
    } catch (error) {
      if (!(error instanceof NotRunning)) return this.#report(adviceForChart(error), EVERY_MS.failing);
      rmSync(READY, { force: true });
      if (
        this.#agent === undefined &&
        (hasOwnInstallation() || performance.now() < this.#answered + RESTART_MS)
      )
        return this.#report(
          'weir is installed on this node: start its agent, or remove it',
          EVERY_MS.waiting,
        );
      if (this.#agent === undefined) startAgent();
      return EVERY_MS.starting;
    }
  }

  async #step(): Promise<number> {
    await this.#parts.agent.call('getKubernetes');
    this.#answered = performance.now();
    const awaited = await this.#membership.enter();
    if (awaited !== undefined) {
      rmSync(READY, { force: true });
      return this.#report(`waiting for ${awaited}`, EVERY_MS.waiting);
    }
    await this.#install();
    const { obstacle } = await this.#parts.agent.call('getKubernetesNode');
    if (obstacle === undefined) writeFileSync(READY, '');
    else rmSync(READY, { force: true });
    const isBusy = await this.#membership.serve();
    if (obstacle !== undefined && obstacle !== this.#lastObstacle) await this.#install({ isRepair: true });
    this.#lastObstacle = obstacle;
    if (obstacle !== undefined) return this.#report(obstacle, EVERY_MS.keeper);
    const ready = this.#agent === undefined ? "ready, with the node's own agent" : 'ready';
    return this.#report(ready, isBusy ? EVERY_MS.keeper : EVERY_MS.member);
  }

  /**
   * Installs weir for Kubernetes. That restarts the agent, so it is repeated only if the options have changed, or as a
   * repair. A manual installation stays as it is.
   */
  async #install({ isRepair = false } = {}): Promise<void> {
    const { agent, install, log } = this.#parts;
    const { nodeName, subnet: subnets, binDir, confDir } = this.#options;
    const wanted = JSON.stringify({
      server: this.#server,
      ca: readAccount('ca.crt'),
      nodeName,
      subnets,
      binDir,
      confDir,
    });
    const isCurrent = existsSync(INSTALLED) && readFileSync(INSTALLED, 'utf8') === wanted;
    // Keep the installation if it has these options and needs no repair. With other options, keep it only if the agent
    // is not this pod's.
    const keepsInstallation = isCurrent ? !isRepair : this.#agent === undefined;
    if ((await agent.call('getKubernetes')).role === 'node' && keepsInstallation) return;
    supplyLoopback((await agent.call('getKubernetesNode')).binDir ?? binDir);
    const request = JSON.parse(wanted) as api.KubernetesInstallRequest;
    const text = await install({ ...request, token: readAccount('token'), tokenFile: TOKEN });
    log(text.trimEnd());
    writeFileSync(INSTALLED, wanted);
  }

  /** Logs a state if it has changed, and writes it for the readiness probe. Returns `delayMs`. */
  #report(line: string, delayMs: number): number {
    if (line === this.#lastLine) return delayMs;
    this.#lastLine = line;
    this.#parts.log(line);
    writeFileSync(STATE, line);
    return delayMs;
  }
}

/** Copies the service account's token to the node for the agent, because kubelet renews it only inside the pod. */
function shareToken(): void {
  mkdirSync(FOLDER, { recursive: true, mode: 0o700 });
  writeFileSync(`${TOKEN}.new`, readAccount('token'), { mode: 0o600 });
  renameSync(`${TOKEN}.new`, TOKEN);
}

/** Resolves after SIGTERM. Rejects with CommandError. */
export async function runPod(options: PodOptions, parts: Sources): Promise<void> {
  if (!existsSync(ACCOUNT) || !existsSync('/host/opt'))
    throw usage('this command runs only in the pods of the chart', 'on a host, use weir kubernetes install');
  const stop = new AbortController();
  process.once('SIGTERM', () => stop.abort());
  rmSync(READY, { force: true });
  const pod = new Pod(options, parts);
  await (options.cleanup ? pod.cleanUp(stop.signal) : pod.run(stop.signal));
}
