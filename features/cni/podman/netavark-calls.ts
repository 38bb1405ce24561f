/** The commands of netavark's plugin API 1.0.0, by which Podman 5 calls weir. `relay.c` answers `info` itself. */
import { describeError, type Log, UserError } from '../../../base/core/index.ts';
import type { ImageLabelsMode } from '../../../network/endpoint/index.ts';
import type { Attachments } from '../attachments/attachments.ts';
import type { AttachmentName, Workload } from '../attachments/contract.ts';
import { resolverFor } from '../attachments/resolver.ts';
import type { Answer, Call } from '../protocol/call.ts';
import { cniMessage } from '../protocol/cni-error.ts';
import { Field } from '../protocol/fields.ts';
import { findStore } from './find-store.ts';
import { PODMAN, type PodmanNetworks } from './networks.ts';
import type { QuadletUnits } from './quadlet.ts';
import { readSetupInterface, readSetupName, readSetupPorts } from './setup-request.ts';
import { PodmanStore } from './store.ts';
import { readWorkload } from './workload.ts';

export interface NetavarkCallsOptions {
  attachments: Attachments;
  networks: PodmanNetworks;
  quadlet: Pick<QuadletUnits, 'checkCaller' | 'checkNetwork'>;
  imageLabels: ImageLabelsMode;
  log: Log;
}

/** The steps of `podman build` have IDs with this prefix. */
const BUILD = 'buildah-';

export class NetavarkCalls {
  readonly #options: NetavarkCallsOptions;

  constructor(options: NetavarkCallsOptions) {
    this.#options = options;
  }

  /** Never rejects. `setup` fails with `obstacle`, if there is one. */
  async handle(call: Call, obstacle?: unknown): Promise<Answer> {
    const [command] = call.args;
    try {
      if (command === 'setup' && obstacle !== undefined) throw new Error(describeError(obstacle));
      return { isFailure: false, output: (await this.#run(call, Field.parse(call.input))) ?? undefined };
    } catch (error) {
      this.#options.log.warn('a call of Podman has failed', { command, reason: describeError(error) });
      return {
        isFailure: true,
        output: { error: cniMessage(error) },
        isTemporary: !(error instanceof UserError),
      };
    }
  }

  async #run({ args: [command = '', namespace = ''], pid }: Call, input: Field): Promise<object | void> {
    if (command === 'create') this.#options.quadlet.checkNetwork(input.get('name').text());
    if (command === 'setup') this.#options.quadlet.checkCaller(pid);
    if (command === 'create') return this.#options.networks.create(input, `/proc/${pid ?? 'self'}/root`);
    if (command === 'setup') return this.#setUp(input, namespace, findStore(pid));
    if (command === 'teardown') return this.#tearDown(input);
    throw new UserError('CNI_VARIABLE', `the plugin has no command ${JSON.stringify(command.slice(0, 80))}`, {
      hint: 'write create, setup, teardown or info',
    });
  }

  async #setUp(input: Field, namespace: string, store: string): Promise<object> {
    const { attachments, networks, imageLabels } = this.#options;
    const request = { ...readSetupName(input), ...readSetupInterface(input), namespace, runtime: PODMAN, store };
    const workload = request.containerId.startsWith(BUILD)
      ? workloadOfBuild(request)
      : await readWorkload(new PodmanStore(store), request.containerId, imageLabels);
    const network = await networks.ensure(input.get('network'));
    const ports = network.internal ? [] : readSetupPorts(input);
    const { mac, addresses } = await attachments.add({ ...request, ...workload, ports });
    // Podman removes the servers of a network that the container leaves, and has no default then
    const { servers, searches } = resolverFor(
      network,
      workload.dns,
      undefined,
      workload.container.networks.length > 1,
    );
    const subnets = addresses.map(({ prefix, gateway }) => ({ ipnet: prefix, gateway }));
    return {
      dns_server_ips: servers,
      dns_search_domains: searches,
      interfaces: { [request.interface]: { mac_address: mac, subnets } },
    };
  }

  /** One network has the published ports. After `podman network disconnect`, another one takes them. */
  async #tearDown(input: Field): Promise<void> {
    const { attachments } = this.#options;
    const name = readSetupName(input);
    await attachments.remove(name);
    if (attachments.list().some(({ containerId }) => containerId === name.containerId))
      await attachments.publish(name.containerId, readSetupPorts(input));
  }
}

/** It is in no store and has no labels, so it gets the rules of the network. */
function workloadOfBuild({ containerId: id, network }: AttachmentName): Pick<Workload, 'container' | 'dns'> {
  return { container: { id, name: id, labels: {}, networks: [network] }, dns: { servers: [], searches: [] } };
}
