/**
 * A container's labels decide which rules apply to it, but a CNI call, with which a runtime connects a container, has
 * no field for labels. This file detects the calling runtime, and gets them from the right source: containerd's API,
 * Kubernetes' API server, or for Nomad and cnitool the call's arguments. The result is a `Workload`: the container's
 * name, labels and DNS settings. If the labels are not found, the call fails, so the container never runs without its
 * rules.
 */
import { tryAddress, UserError } from '../../../base/core/index.ts';
import type { Container, ImageLabelsMode, PodFacts } from '../../../network/endpoint/index.ts';
import type { Workload } from '../attachments/contract.ts';
import { CONTAINERD_SOCKET, withContainerd } from '../containerd/connect.ts';
import { workloadOfContainerd } from '../containerd/workload.ts';
import { UNNAMED_RUNTIME } from '../protocol/cni-calls.ts';
import type { CniRequest } from '../protocol/cni-request.ts';

/** Matches the container IDs that cnitool, CNI's tool for tests, makes up. */
const CNITOOL = /^cnitool-[0-9a-f]{20}$/;
/** Matches the arguments of CNI's conventions and of runtimes, which are not labels. */
const RESERVED = /^(IgnoreUnknown|IP|MAC|(NOMAD|K8S|NERDCTL)_.*)$/;
const NOMAD_LABELS = {
  'nomad.region': 'NOMAD_REGION',
  'nomad.namespace': 'NOMAD_NAMESPACE',
  'nomad.job': 'NOMAD_JOB_ID',
  'nomad.group': 'NOMAD_GROUP_NAME',
};

/** Finds the container of a call, with its labels, in the source that fits its runtime. Rejects with UserError. */
export async function findWorkload(
  request: CniRequest,
  mode: ImageLabelsMode,
  pods?: PodSource,
): Promise<Workload> {
  const { args, config, containerId } = request;
  const source = config.get('labelSource');
  if (!['', 'runtime', 'args'].includes(source.text())) throw source.invalid('"runtime" or "args"');
  if (args.has('NOMAD_ALLOC_ID')) return workloadOfNomad(request);
  if (args.has('K8S_POD_NAMESPACE')) return workloadOfPod(request, pods);
  refuseUnsupported(request);
  if (source.text() === 'args' || CNITOOL.test(containerId)) return workloadOfArgs(request);
  // `ctr` and nerdctl send NAMESPACE-ID, so an ID without a dash is not containerd's.
  const workload = containerId.includes('-') ? await askContainerd(request, mode) : undefined;
  if (workload !== undefined) return workload;
  throw new UserError('LABELS_UNKNOWN', `cannot find the labels of container ${containerId}`, {
    hint: 'name its containerd with "containerdSocket" in the configuration, or add "labelSource": "args" if they are in CNI_ARGS',
  });
}

/**
 * Throws for Podman 4, which sends the container's name as that of a pod.
 * @error CNI_UNSUPPORTED A container runtime has requested something that weir does not support. That is `ipam` or
 * `bandwidth` in a CNI configuration, one of some [settings of Podman's networks](cni.md#podman), or a container of
 * Podman 4, which uses CNI (use Podman 5). The error also occurs if kubelet starts a pod on a host where
 * [`weir kubernetes install`](kubernetes.md#installation) has not made weir the node's network.
 */
function refuseUnsupported({ args }: CniRequest): void {
  if (args.has('K8S_POD_NAME'))
    throw new UserError(
      'CNI_UNSUPPORTED',
      'Podman with CNI is not supported, because it does not tell labels',
      {
        hint: 'use Podman 5, and `podman network create -d weir`',
      },
    );
}

async function askContainerd(request: CniRequest, mode: ImageLabelsMode): Promise<Workload | undefined> {
  const configured = request.config.get('containerdSocket');
  const socket = configured.text() || CONTAINERD_SOCKET;
  if (!socket.startsWith('/')) throw configured.invalid('the absolute path of a socket');
  try {
    const workload = await withContainerd(socket, (client) => workloadOfContainerd(client, request, mode));
    return workload && { ...workload, store: socket };
  } catch (cause) {
    if (cause instanceof UserError && cause.code === 'LABELS_UNKNOWN') throw cause;
    const message = `cannot read the labels of container ${request.containerId} from containerd at ${socket}`;
    throw new UserError('LABELS_UNKNOWN', message, { cause });
  }
}

export interface PodSource {
  /** Rejects with UserError if the pod must not start. */
  find(pod: {
    namespace: string;
    name: string;
    uid: string;
  }): Promise<PodFacts & Pick<Container, 'name'> & { nameservers?: string[] }>;
}

/**
 * Returns the workload of a pod, with its labels from the API server. It has no labels that configure weir, and no
 * aliases. `pods` is undefined on a host that is not a Kubernetes node.
 */
export async function workloadOfPod(request: CniRequest, pods: PodSource | undefined): Promise<Workload> {
  const { containerId: id, network, dns, args } = request;
  if (pods === undefined)
    throw new UserError('CNI_UNSUPPORTED', 'this host is no node of Kubernetes, so it cannot start pods', {
      hint: "run `weir kubernetes install`, or give kubelet's runtime a folder of CNI configurations without weir's",
    });
  const { nameservers = [], ...found } = await pods.find({
    namespace: args.get('K8S_POD_NAMESPACE') ?? '',
    name: args.get('K8S_POD_NAME') ?? '',
    uid: args.get('K8S_POD_UID') ?? '',
  });
  // A pod's author can name any DNS server in `dnsConfig`. weir must not trust the answers of such a server, because
  // the addresses in them would become allowed for the pods of all namespaces.
  const servers = dns.servers.filter((server) => !nameservers.map(tryAddress).includes(server));
  return {
    runtime: 'kubernetes',
    container: { id, labels: {}, networks: [network], ...found },
    aliases: [],
    dns: { ...dns, servers },
  };
}

// The rest of this file handles containers whose labels are in the call: those of Nomad, and of callers that weir does
// not know.

/** Returns the labels in CNI_ARGS, and those in the configuration, which take precedence. */
function labelsInArgs({ args, config }: CniRequest): Record<string, string> {
  const listed = config.get('args').get('cni').get('labels').list();
  return Object.fromEntries([
    ...[...args].filter(([key]) => !RESERVED.test(key)),
    ...listed.map((label): [string, string] => [label.get('key').text(), label.get('value').text()]),
  ]);
}

export function workloadOfArgs(request: CniRequest): Workload {
  const { containerId: id, network, aliases, dns } = request;
  const container = { id, name: id, labels: labelsInArgs(request), networks: [network] };
  return { runtime: UNNAMED_RUNTIME, container, aliases, dns };
}

/**
 * Returns the workload of Nomad's allocation. An allocation is called JOB-GROUP-ID, and has the alias JOB-GROUP. A job
 * cannot override the `nomad.*` labels.
 */
export function workloadOfNomad(request: CniRequest): Workload {
  const { containerId: id, network, aliases, dns, args } = request;
  const nomadLabels = Object.entries(NOMAD_LABELS).map(([label, key]): [string, string] => [
    label,
    args.get(key) ?? '',
  ]);
  const labels = { ...labelsInArgs(request), ...Object.fromEntries(nomadLabels) };
  const group = `${args.get('NOMAD_JOB_ID')}-${args.get('NOMAD_GROUP_NAME')}`.replaceAll(/[^\w.-]/g, '-');
  const container = { id, name: `${group}-${id.slice(0, 8)}`, labels, networks: [network] };
  return { runtime: 'nomad', container, aliases: [...aliases, group], dns };
}
