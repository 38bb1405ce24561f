/**
 * Starts the subsystems in order: each one may use those opened before it. The agent restores its state and enforces
 * policy before dockerd can connect to the plugin socket. It never waits for Docker.
 */
import type { api, Checks, Subsystem } from '../base/index.ts';
import type { EarlyLoad } from '../bpf/index.ts';
import { coverSlowStart } from '../driver/index.ts';
import { isContained, requireHost } from '../kernel/index.ts';
import { ProxyCheck } from '../l7/index.ts';
import { Questions } from '../span/index.ts';
import { enlargeMap } from './map-size.ts';
import type { Parts } from './parts.ts';
import { ShutdownHooks } from './shutdown-hooks.ts';
import type { Environment } from './subsystem.ts';
import { openProbing } from './cluster/health.ts';
import { openCluster, withMembership } from './cluster/cluster.ts';
import { openEncryption, openEncryptionReports } from './cluster/encryption.ts';
import { openClusterContainers, openOutages } from './cluster/span.ts';
import { openClusterSync } from './cluster/sync.ts';
import { openAllows, openAllowTable } from './subsystems/allows.ts';
import { openAuthority } from './subsystems/authority.ts';
import { openDatapath } from './subsystems/datapath.ts';
import { openDockerSocket } from './subsystems/docker-socket.ts';
import { openDockerSync, openEndpoints } from './subsystems/endpoints.ts';
import { openFlowQueries } from './subsystems/flow-queries.ts';
import { openHistory } from './subsystems/history.ts';
import { openHubble } from './subsystems/hubble.ts';
import { openMetrics } from './subsystems/metrics.ts';
import { openRecords } from './subsystems/records.ts';
import { openRemoteTrace } from './subsystems/remote-trace.ts';
import { openIdentities } from './subsystems/identities.ts';
import { openMonitor } from './subsystems/monitor.ts';
import { openDns, openNames } from './subsystems/names.ts';
import { ipamSources, openNetworks } from './subsystems/networks.ts';
import { openPresets } from './subsystems/presets.ts';
import { openRequests } from './subsystems/requests.ts';
import { openSecrets } from './subsystems/secrets.ts';
import { openPolicy } from './policy/policy.ts';
import { checkSockets, openApi, openPlugin } from './subsystems/servers.ts';
import { PolicyLabels } from '../endpoint/index.ts';
import { openServices, openServiceTasks } from './subsystems/services.ts';
import { openStore } from './subsystems/store.ts';
import { openUpstreamProxy } from './subsystems/upstream-proxy.ts';
import { labelsOfIdentity } from './views/state.ts';

/** Timeout for closing all subsystems. Only running Docker calls take longer than a moment. */
const STOP_MS = 8_000;

export interface AgentOptions extends Environment {
  settings: api.Setting[];
}

/** The parts that hold the state of the host and the cluster. */
type StoredParts = Pick<
  Parts,
  'store' | 'cluster' | 'managed' | 'identities' | 'networks' | 'ipam' | 'datapath' | 'labelsOf'
> &
  Pick<Parts, 'policy' | 'revisions' | 'policyLabels' | 'learnedNames' | 'services' | 'serviceCommands'> &
  Pick<Parts, 'secrets' | 'renewals' | 'authority' | 'presets'>;

export class Agent {
  readonly #options: AgentOptions;
  readonly #subsystems: Subsystem[] = [];
  readonly #checks: Checks = {};
  readonly #hooks: ShutdownHooks;

  private constructor(options: AgentOptions) {
    this.#options = options;
    this.#hooks = new ShutdownHooks(options.log);
  }

  /**
   * Resolves when the agent serves requests. If it rejects, everything that was started is stopped again. If a map is too
   * small for the stored state, the agent starts again with a larger one. Until then, the datapath is unchanged.
   * `loading` is the datapath's programs, if the process loads them already.
   */
  static async start(options: AgentOptions, loading?: Promise<EarlyLoad | undefined>): Promise<Agent> {
    const agent = new Agent(options);
    try {
      await agent.#start(loading);
      return agent;
    } catch (error) {
      await agent.stop();
      const larger = enlargeMap(options, error);
      if (larger === undefined) throw error;
      return Agent.start({ ...options, ...larger });
    }
  }

  /**
   * Closes all subsystems within eight seconds, even if one hangs. The datapath in the kernel stays active. Idempotent.
   */
  stop(): Promise<void> {
    return this.#hooks.run(STOP_MS);
  }

  async #start(loading?: Promise<EarlyLoad | undefined>): Promise<void> {
    const { config } = this.#options;
    requireHost({ bpffs: config.bpffs });
    await checkSockets(config);
    const endCover = isContained() ? coverSlowStart(config.pluginSocket) : undefined;
    try {
      await this.#open(loading);
      for (const subsystem of this.#subsystems) await subsystem.restore?.();
    } finally {
      endCover?.();
    }
    for (const subsystem of this.#subsystems) await subsystem.serve?.();
  }

  async #open(loading?: Promise<EarlyLoad | undefined>): Promise<void> {
    const { store } = await this.#add('store', openStore(this.#options));
    const { authority } = await this.#add('certificate authority', openAuthority(this.#options));
    const { cluster, managed } = await this.#add('store of the cluster', openCluster(this.#options, store));
    const environment = withMembership(this.#options, cluster, managed);
    const { secrets, renewals } = await this.#add(
      'secrets',
      openSecrets(environment, () => later()),
    );
    const later = (): Parts => parts; // for calls from `restore` on
    const { identities } = await this.#add('identities', openIdentities(environment, { store, cluster }));
    const { networks, ipam } = await this.#add(
      'networks',
      openNetworks(environment, { store, cluster }, ipamSources(later)),
    );
    const { presets } = await this.#add('presets', openPresets(environment, store, later));
    const proxyCheck = new ProxyCheck(environment.config);
    const policyLabels = new PolicyLabels(
      { ...environment.config, presets, namesOfSecret: (name) => secrets.get({ name })?.names },
      networks,
      environment.log.child('policy'),
      proxyCheck,
    );
    const { datapath } = await this.#add(
      'datapath',
      openDatapath(environment, { networks, ipam, cluster, policyLabels }, later, loading),
    );
    secrets.onChanged.add(() => datapath.enforcement.redeclare());
    const { learnedNames } = await this.#add('DNS names', openNames(environment, { datapath }));
    const { policy, revisions } = await this.#add(
      'policy',
      openPolicy(environment, { store, datapath, policyLabels, proxyCheck }, later),
    );
    const labelsOf = (identity: number): string[] => labelsOfIdentity({ identities, datapath }, identity);
    const { services, serviceCommands } = await this.#add(
      'services',
      openServices(environment, { store, networks, ipam, datapath }),
    );
    const state = {
      store,
      identities,
      networks,
      ipam,
      datapath,
      policy,
      revisions,
      labelsOf,
      services,
      serviceCommands,
      cluster,
      policyLabels,
      learnedNames,
      secrets,
      renewals,
      authority,
    };
    const parts = await this.#openContainers(environment, { ...state, managed, presets }, proxyCheck);
    await this.#openServers(parts);
  }

  /** Opens the subsystems that follow containers and their traffic. */
  async #openContainers(
    environment: Environment,
    state: StoredParts,
    proxyCheck: ProxyCheck,
  ): Promise<Parts> {
    const isDown = (host: string): boolean => hosts?.health.isUnreachable(host) === true; // from `serve` on
    const { encryption } = await this.#add('encryption', openEncryption(environment, state, isDown));
    const span = await this.#add('containers of the cluster', openClusterContainers(environment, state));
    const { containers, hosts } = span;
    const { monitor, connections, flowLog } = await this.#add(
      'monitor',
      openMonitor(environment, { ...state, containers }),
    );
    const { allowTable } = await this.#add('stored allows', openAllowTable(state));
    const { docker, files, runtime, endpoints, claimants } = await this.#add(
      'endpoints',
      openEndpoints(environment, { ...state, containers, allowTable }),
    );
    const { requests } = await this.#add(
      'requests',
      openRequests(environment, { ...state, monitor, connections }, proxyCheck),
    );
    const parts = {
      ...environment,
      ...state,
      containers,
      hosts,
      questions: new Questions(hosts),
      monitor,
      connections,
      flowLog,
      requests,
      docker,
      files,
      runtime,
      endpoints,
      claimants,
      encryption,
      allowTable,
    };
    const { history } = await this.#add('history', openHistory(parts));
    return { ...parts, history };
  }

  /** Opens the subsystems that no other one uses. */
  async #openServers(parts: Parts): Promise<void> {
    const { proxiedNames } = await this.#add('upstream proxy', openUpstreamProxy(parts));
    const { proxy, dockerDns } = openDns(parts, proxiedNames);
    await this.#add('DNS', proxy);
    await this.#add('DNS in place of Docker', dockerDns);
    const { flowSource } = await this.#add('queries of flows', openFlowQueries(parts));
    await this.#add("Hubble's API", openHubble(parts, flowSource));
    await this.#add('traces for other hosts', openRemoteTrace(parts));
    const { metrics } = await this.#add('metrics', openMetrics(parts, this.#checks));
    const { allows } = await this.#add('allows', openAllows(parts));
    const { audit } = await this.#add('records', openRecords(parts, allows));
    await this.#add(
      'API',
      openApi(parts, this.#options.settings, this.#checks, { flowSource, metrics, allows, audit }),
    );
    await this.#add("Docker's API", openDockerSocket(parts, parts));
    await this.#add('plugin', openPlugin(parts, parts, dockerDns.prepare));
    const { states } = await this.#add('states of services', openServiceTasks(parts, parts));
    await this.#add('Docker events', openDockerSync(parts, { ...parts, states }));
    await this.#add('containers during outages', openOutages(parts));
    await this.#add('probes of other hosts', openProbing(parts));
    await this.#add('cluster', openClusterSync(parts, parts));
    await this.#add('reports on encryption', openEncryptionReports(parts));
  }

  async #add<T extends Subsystem>(name: string, opening: T | Promise<T>): Promise<T> {
    const subsystem = await opening;
    this.#subsystems.push(subsystem);
    Object.assign(this.#checks, subsystem.status);
    this.#hooks.add(name, () => subsystem.close?.());
    return subsystem;
  }
}
