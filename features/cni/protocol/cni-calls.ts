/**
 * Answers the commands of CNI 0.3.0 to 1.1.0, with which containerd, Nomad and Kubernetes connect their containers. ADD
 * creates an interface, DEL removes it, CHECK verifies it, GC removes leftover ones, and STATUS reports whether
 * containers can start.
 *
 * Runtimes run a small program as the plugin, the "relay" (../relay.c). It passes these calls to the agent, and answers
 * VERSION itself.
 */
import { describeError, ipFamily, type Log, UserError } from '../../../base/core/index.ts';
import type { Attachments } from '../attachments/attachments.ts';
import { type Attached, attachmentKey, type DnsSettings, type Workload } from '../attachments/contract.ts';
import { resolverFor } from '../attachments/resolver.ts';
import { withHeldPorts } from '../containerd/held-ports.ts';
import type { Answer, Call } from './call.ts';
import { toCniError } from './cni-error.ts';
import {
  type CniRequest,
  parseAdd,
  readAttachmentName,
  readNetworkName,
  readVersion,
  type Version,
  VERSIONS,
} from './cni-request.ts';
import { Field } from './fields.ts';

/** The runtime of containers that are known only by what the call contains. */
export const UNNAMED_RUNTIME = 'cni';

export interface CniCallsOptions {
  attachments: Attachments;
  /** Finds the container of a call. Rejects with UserError LABELS_UNKNOWN if it cannot. */
  workloadOf: (request: CniRequest) => Promise<Workload>;
  log: Log;
}

export class CniCalls {
  readonly #options: CniCallsOptions;

  constructor(options: CniCallsOptions) {
    this.#options = options;
  }

  /**
   * Answers a call, and never rejects. While the agent is stopped, the relay saves removals in a folder, and the agent
   * completes them before any new call (relay-socket.ts). `obstacle` is the error of such a removal that has failed.
   * ADD then fails with that error, because the removal could undo it later.
   */
  async handle(call: Call, obstacle?: unknown): Promise<Answer> {
    const command = call.env['CNI_COMMAND'] ?? '';
    let version: Version = '1.1.0';
    try {
      const config = Field.parse(call.input);
      version = readVersion(config);
      if (command === 'ADD' && obstacle !== undefined) throw new Error(describeError(obstacle));
      return { isFailure: false, output: (await this.#run(command, call, config)) ?? undefined };
    } catch (error) {
      const fields = { command, container: call.env['CNI_CONTAINERID'], reason: describeError(error) };
      if (command !== 'STATUS') this.#options.log.warn('a call of CNI has failed', fields);
      return {
        isFailure: true,
        output: toCniError(error, version),
        isTemporary: !(error instanceof UserError),
      };
    }
  }

  /**
   * @error CNI_VERSION The `cniVersion` in the CNI configuration is not supported, or is too old for the command that
   * the container runtime has sent. weir supports 0.3.0 to 1.1.0. The command CHECK needs at least 0.4.0, and the
   * commands GC and STATUS need 1.1.0.
   */
  async #run(command: string, call: Call, config: Field): Promise<object | void> {
    if (command === 'ADD') return this.#add(call, config);
    if (command === 'DEL') return this.#options.attachments.remove(readAttachmentName(call, config));
    if (command === 'CHECK') return this.#check(call, config);
    if (command !== 'GC' && command !== 'STATUS')
      throw new UserError('CNI_VARIABLE', `CNI_COMMAND is ${JSON.stringify(command.slice(0, 80))}`, {
        hint: 'set it to ADD, DEL, CHECK, GC, STATUS or VERSION',
      });
    requireVersion(config, command, '1.1.0');
    return command === 'GC' ? this.#collect(config) : this.#status(config);
  }

  async #add(call: Call, config: Field): Promise<object> {
    const { attachments, workloadOf } = this.#options;
    const request = parseAdd(call, config);
    const network = attachments.network(request.network);
    const workload = await workloadOf(request);
    const attached = await attachments.add({ ...request, ...workload, ports: withHeldPorts(request) });
    // kubelet chooses the DNS settings of a pod
    const dns = workload.container.pod === undefined ? resolverFor(network, workload.dns) : workload.dns;
    return cniResult(readVersion(config), request, attached, dns);
  }

  #check(call: Call, config: Field): void {
    requireVersion(config, 'CHECK', '0.4.0');
    const name = readAttachmentName(call, config);
    const addresses = this.#options.attachments.check(name);
    const previous = config.get('prevResult');
    if (previous.value === undefined) return;
    const expected = previous
      .get('ips')
      .list()
      .map((ip) => ip.get('address').address());
    const other = addresses.find((address) => !expected.includes(address));
    if (other !== undefined)
      throw new UserError(
        'ATTACHMENT_BROKEN',
        `container ${name.containerId} has the address ${other}, which prevResult lacks`,
        {
          hint: 'start the container again',
        },
      );
  }

  /**
   * Answers GC, in which a runtime lists the attachments (interfaces) that it still has, so that the others are
   * removed. Several runtimes can use one configuration, and the call does not name its runtime. So it removes unlisted
   * attachments only of the runtimes that own the listed ones. Attachments of ended containers are always removed.
   */
  async #collect(config: Field): Promise<void> {
    const { attachments } = this.#options;
    const network = readNetworkName(config);
    const listed = config.get('cni.dev/valid-attachments').list();
    const valid = new Set(
      listed.map((each) =>
        attachmentKey({
          network,
          containerId: each.get('containerID').text(),
          interface: each.get('ifname').text(),
        }),
      ),
    );
    const records = attachments.list().filter((record) => record.network === network);
    const named = records.filter(({ key }) => valid.has(key)).map(({ runtime }) => runtime);
    // If weir knows none of the listed attachments, only those of callers without a known runtime are removed.
    const runtimes = new Set(named.length > 0 ? named : [UNNAMED_RUNTIME]);
    for (const record of records)
      if (runtimes.has(record.runtime) && !valid.has(record.key)) await attachments.remove(record);
    await attachments.collect();
  }

  /**
   * @error CNI_UNAVAILABLE A container runtime has asked whether weir is ready (the CNI command STATUS), and no
   * container can start on the network of the CNI configuration. Usually that network does not exist: create it with
   * `weir network create NAME`.
   */
  #status(config: Field): void {
    const network = readNetworkName(config);
    try {
      this.#options.attachments.network(network);
    } catch (cause) {
      throw new UserError('CNI_UNAVAILABLE', 'no container can start', { cause });
    }
  }
}

function requireVersion(config: Field, command: string, first: Version): void {
  const version = readVersion(config);
  if (VERSIONS.indexOf(version) < VERSIONS.indexOf(first))
    throw new UserError('CNI_VERSION', `cniVersion ${version} has no command ${command}`, {
      hint: `write ${first}`,
    });
}

/** Returns the result of ADD: that of the plugins before weir, with this attachment. */
export function cniResult(
  cniVersion: Version,
  request: CniRequest,
  attached: Attached,
  dns: DnsSettings,
): object {
  const previous = request.config.get('prevResult');
  const before = (key: string): unknown[] =>
    previous
      .get(key)
      .list()
      .map(({ value }) => value);
  const inside = {
    name: request.interface,
    mac: attached.mac,
    sandbox: request.namespace,
    ...(cniVersion === '1.1.0' && { mtu: attached.mtu }),
  };
  const interfaces = [...before('interfaces'), attached.hostInterface, inside];
  const ips = attached.addresses.map(({ prefix, gateway }) => ({
    ...(cniVersion.startsWith('0.') && { version: String(ipFamily(prefix)) }),
    address: prefix,
    gateway,
    interface: interfaces.length - 1,
  }));
  const routes = attached.routes.map(({ destination, gateway }) => ({ dst: destination, gw: gateway }));
  return {
    cniVersion,
    interfaces,
    ips: [...before('ips'), ...ips],
    routes: [...before('routes'), ...routes],
    dns: {
      ...(dns.servers.length > 0 && { nameservers: dns.servers }),
      ...(dns.searches.length > 0 && { search: dns.searches }),
    },
  };
}
