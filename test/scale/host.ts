/** A host of a cluster: the agent's subsystems that share something, without Docker and without a kernel datapath. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { loadConfig } from '../../agent/config/config.ts';
import { Lifecycle } from '../../agent/lifecycle.ts';
import { Listeners, silentLog, Supervisor } from '../../base/core/index.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Environment, InputsOf } from '../../base/feature/subsystem.ts';
import type { SubsystemDefinition } from '../../base/feature/subsystem-definition.ts';
import { networkLabel } from '../../base/identity/index.ts';
import { withRetries } from '../../cluster/open-cluster.ts';
import { dockerPluginSubsystem, ownNetworksSubsystem } from '../../driver/feature.ts';
import { specOf } from '../../features/multi-host/definitions/hosts.test-support.ts';
import {
  clusterSyncSubsystem,
  encryptionSubsystem,
  peerChannelSubsystem,
  probesSubsystem,
  multiHostSubsystem,
} from '../../features/multi-host/feature.ts';
import type {
  EndpointDatapath,
  OwnNetworks,
  Runtime,
  RuntimeNetworks,
} from '../../network/endpoint/index.ts';
import {
  networkApiSubsystem,
  policySubsystem,
  presetsSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { datapathSubsystem } from '../../network/subsystems/datapath.ts';
import { endpointsSubsystem } from '../../network/subsystems/endpoints.ts';
import { identitiesSubsystem } from '../../network/subsystems/identities.ts';
import { networksSubsystem } from '../../network/subsystems/networks.ts';
import { simulateDatapath } from './datapath.ts';
import { NETWORK, SimulatedNetworks } from './networks.ts';

export interface HostOptions {
  name: string;
  address: string;
  /** URL. */
  etcd: string;
  folder: string;
  /** Called when something of another host is in force: a container's name, or "policy REVISION". */
  onChange: (what: string) => void;
}

type State = Pick<
  InputsOf<[typeof identitiesSubsystem, typeof networksSubsystem, typeof policySubsystem]>,
  'identities' | 'networks' | 'ipam' | 'policy'
>;

export class SimulatedHost {
  readonly #parts: State;
  readonly #specs: SimulatedNetworks;
  readonly #datapath: EndpointDatapath;
  readonly #addresses = new Map<string, string>();

  private constructor(parts: State, specs: SimulatedNetworks, datapath: EndpointDatapath) {
    this.#parts = parts;
    this.#specs = specs;
    this.#datapath = datapath;
  }

  /** Starts the subsystems that keep a host in step with its cluster. */
  static async start(options: HostOptions): Promise<SimulatedHost> {
    const common = { ...environmentOf(options), settings: [] };
    const lifecycle = new Lifecycle(common.log);
    leaveOutTheHost(lifecycle);
    const { identities } = await lifecycle.open(identitiesSubsystem, common);
    const { networks, ipam } = await lifecycle.open(networksSubsystem, common);
    const datapath = simulateDatapath({
      address: options.address,
      supervisor: common.supervisor,
      onRemote: options.onChange,
      context: { mode: 'default', groupOf: (name) => networks.groupOf(name) ?? 0 },
    });
    const specs = new SimulatedNetworks(networks, ipam);
    lifecycle.replace(datapathSubsystem, { datapath });
    lifecycle.replace(ownNetworksSubsystem, {
      ownNetworks: sketchOf<OwnNetworks>({}),
      networkSpecs: sketchOf<RuntimeNetworks>({
        read: (id) => specs.read(id),
        create: (spec) => specs.create(spec),
        overlapping: () => specs.overlapping(),
        remove: (id) => specs.remove(id),
        isMissingInDocker: () => false,
      }),
      networkUsers: { networks: () => undefined, onRemoved: new Listeners() },
    });
    const { policy, revisions } = await lifecycle.open(policySubsystem, common);
    const addRevision = revisions.add.bind(revisions);
    revisions.add = (generation, revision, rules) => {
      addRevision(generation, revision, rules);
      options.onChange(`policy ${revision}`);
    };
    const { containers } = await lifecycle.open(multiHostSubsystem, common);
    await lifecycle.open(clusterSyncSubsystem, common);
    await lifecycle.restore();
    datapath.overlay.commit(() => datapath.enforcement.commit());
    await lifecycle.serve();
    return new SimulatedHost({ identities, networks, ipam, policy }, specs, containers!.publishing(datapath));
  }

  /** Creates the network of the cluster, for all hosts. */
  async createNetwork(subnet: string): Promise<void> {
    await this.#specs.create(specOf(NETWORK, subnet));
  }

  get hasNetwork(): boolean {
    return this.#parts.networks.groupOf(NETWORK) !== undefined;
  }

  /** Starts a container as Docker's driver does. Resolves when its process could start. */
  async run(name: string, labels: Record<string, string>): Promise<void> {
    const { identities, networks, ipam } = this.#parts;
    const network = networks.list().find((each) => each.name === NETWORK)!;
    const request = { poolId: this.#specs.pool, address: '', isGateway: false };
    let ipv4 = '';
    // many hosts on few CPUs may get no answer from etcd in time
    await withRetries(async () => void (ipv4 = (await ipam.requestAddress(request)).replace(/\/.*/, '')));
    this.#addresses.set(name, ipv4);
    const all = Object.entries(labels).map(([key, value]) => `container:${key}=${value}`);
    const identity = await identities.acquire([...all, networkLabel(NETWORK)], name);
    await this.#datapath.createEndpoint({ key: name, network, ipv4, mac: '02:00:00:00:00:01' });
    const { id, group } = { id: identity.id, group: network.group };
    await this.#datapath.activateEndpoint(name, {
      ...{ containerId: randomBytes(32).toString('hex'), containerName: name, identity: id },
      ...{ labels: identity.labels, network: group, groups: [group], noWorld: false },
    });
  }

  async remove(name: string): Promise<void> {
    const { identities, ipam } = this.#parts;
    await this.#datapath.removeEndpoint(name);
    await identities.release(name);
    await ipam.releaseAddress(this.#specs.pool, this.#addresses.get(name) ?? '');
    this.#addresses.delete(name);
  }

  /** The identities of this host's containers. */
  get identities(): number[] {
    return this.#parts.identities.list().flatMap(({ id, endpoints }) => (endpoints > 0 ? id : []));
  }

  /** Replaces the policy of the cluster. Returns its revision. */
  async importPolicy(rules: readonly unknown[]): Promise<number> {
    const files = [{ name: 'policy.json', text: JSON.stringify(rules) }];
    return (await this.#parts.policy.import(files, { replaceAll: true })).revision;
  }
}

/** Replaces the subsystems that use Docker, the kernel or files of the host. */
function leaveOutTheHost(lifecycle: Lifecycle): void {
  const unused: SubsystemDefinition[] = [
    presetsSubsystem,
    encryptionSubsystem,
    endpointsSubsystem,
    networkApiSubsystem,
    dockerPluginSubsystem,
    peerChannelSubsystem,
    probesSubsystem,
  ];
  for (const subsystem of unused) lifecycle.replace(subsystem, {});
  lifecycle.replace(runtimeSubsystem, {
    runtime: sketchOf<Runtime>({ aliasesOf: () => [] }),
  });
}

function environmentOf({ name, address, etcd, folder }: HostOptions): Environment {
  const flags = {
    ...{ kvstore: 'etcd', etcd, 'node-name': name, 'node-address': address, 'allow-unencrypted': 'true' },
    'state-dir': join(folder, name),
    'run-dir': join(folder, `${name}-run`),
  };
  const argv = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
  const readFile = (): never => {
    throw Object.assign(new Error('no such file'), { code: 'ENOENT' });
  };
  const loaded = loadConfig(argv, { env: {}, readFile });
  if ('help' in loaded) throw new Error('the flags ask for help');
  return { config: loaded.config, log: silentLog, supervisor: new Supervisor(silentLog) };
}
