/**
 * Answers the calls of Podman 5, which uses the plugin API 1.0.0 of netavark, its network tool, instead of CNI.
 * `create` defines a network, `setup` connects a container to it, and `teardown` disconnects the container.
 *
 * netavark runs a small program as the plugin, the "relay" (../relay.c). It passes these calls to the agent, and
 * answers `info` itself.
 */
import { describeError, ipFamily, type Log, UserError } from '../../../base/core/index.ts';
import type { PortRequest } from '../../../network/datapath/index.ts';
import { type ImageLabelsMode, parseMac } from '../../../network/endpoint/index.ts';
import type { Attachments } from '../attachments/attachments.ts';
import type { AttachmentName, AttachRequest, Workload } from '../attachments/contract.ts';
import { resolverFor } from '../attachments/resolver.ts';
import type { Answer, Call } from '../protocol/call.ts';
import { cniMessage } from '../protocol/cni-error.ts';
import { INTERFACE, readPortMapping } from '../protocol/cni-request.ts';
import { Field } from '../protocol/fields.ts';
import { findStore } from './find-store.ts';
import { PODMAN, type PodmanNetworks } from './networks.ts';
import type { QuadletUnits } from './quadlet.ts';
import { PodmanStore } from './store.ts';
import { readWorkload } from './workload.ts';

export interface NetavarkCallsOptions {
  attachments: Attachments;
  networks: PodmanNetworks;
  quadlet: Pick<QuadletUnits, 'checkCaller' | 'checkNetwork'>;
  imageLabels: ImageLabelsMode;
  log: Log;
}

/** The prefix of the IDs of the steps of `podman build`. */
const BUILD = 'buildah-';

export class NetavarkCalls {
  readonly #options: NetavarkCallsOptions;

  constructor(options: NetavarkCallsOptions) {
    this.#options = options;
  }

  /**
   * Answers a call, and never rejects. While the agent is stopped, the relay saves removals in a folder, and the agent
   * completes them before any new call (../protocol/relay-socket.ts). `obstacle` is the error of such a removal that
   * has failed. `setup` then fails with that error, because the removal could undo it later.
   */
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
    const request = {
      ...readSetupName(input),
      ...readSetupInterface(input),
      namespace,
      runtime: PODMAN,
      store,
    };
    const workload = request.containerId.startsWith(BUILD)
      ? workloadOfBuild(request)
      : await readWorkload(new PodmanStore(store), request.containerId, imageLabels);
    const network = await networks.ensure(input.get('network'));
    const ports = network.internal ? [] : readSetupPorts(input);
    const { mac, addresses } = await attachments.add({ ...request, ...workload, ports });
    // If the container has several networks, name the host's DNS servers explicitly. When a container leaves a network,
    // Podman removes that network's servers from its resolv.conf, and does not fall back to the host's.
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

  /**
   * Answers `teardown`. Only one network has the published ports, so after `podman network disconnect` another one
   * takes them over.
   */
  async #tearDown(input: Field): Promise<void> {
    const { attachments } = this.#options;
    const name = readSetupName(input);
    await attachments.remove(name);
    if (attachments.list().some(({ containerId }) => containerId === name.containerId))
      await attachments.publish(name.containerId, readSetupPorts(input));
  }
}

/**
 * Returns the workload of a step of a build. It is in no store and has no labels, so it gets the rules of the network.
 */
function workloadOfBuild({ containerId: id, network }: AttachmentName): Pick<Workload, 'container' | 'dns'> {
  return { container: { id, name: id, labels: {}, networks: [network] }, dns: { servers: [], searches: [] } };
}

// The functions below parse the input of netavark's `setup` and `teardown`, and throw UserError.

export function readSetupName(input: Field): AttachmentName {
  const name = input.get('network_options').get('interface_name');
  if (!INTERFACE.test(name.text())) throw name.invalid('the name of an interface, with up to 15 characters');
  return {
    network: input.get('network').get('name').text(),
    containerId: input.get('container_id').text(),
    interface: name.text(),
  };
}

export function readSetupInterface(input: Field): Pick<AttachRequest, 'addresses' | 'mac' | 'aliases'> {
  const options = input.get('network_options');
  const [fixed, mac] = [options.get('static_ips'), options.get('static_mac').text()];
  // `podman network reload` adds the present addresses to the fixed ones
  const addresses = [...new Set(fixed.list().map((each) => each.address()))];
  if (new Set(addresses.map(ipFamily)).size < addresses.length)
    throw fixed.invalid('at most one address of each family');
  return { addresses, ...(mac !== '' && { mac: parseMac(mac) }), aliases: options.get('aliases').texts() };
}

/**
 * Returns the published ports. Podman binds each of them itself while the container runs, so they have `isHeld`, and
 * weir does not bind them.
 */
export function readSetupPorts(input: Field): PortRequest[] {
  return input
    .get('port_mappings')
    .list()
    .flatMap((mapping) => {
      const count = Math.max(1, mapping.get('range').port(0));
      const portAt = (key: string, offset: number): number =>
        new Field(mapping.get(key).port() + offset, mapping.get(key).path).port();
      const protocols = mapping.get('protocol').text().split(',');
      return protocols.flatMap((protocol) =>
        Array.from({ length: count }, (_, offset): PortRequest => {
          const ports = { port: portAt('container_port', offset), hostPort: portAt('host_port', offset) };
          return { ...readPortMapping(new Field(protocol), mapping.get('host_ip'), ports), isHeld: true };
        }),
      );
    });
}
