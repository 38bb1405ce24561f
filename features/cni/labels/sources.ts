/** Finds the labels of the container of a CNI call. No runtime sends them, and no container starts without them. */
import { UserError } from '../../../base/core/index.ts';
import type { ImageLabelsMode } from '../../../network/endpoint/index.ts';
import type { Workload } from '../attachments/contract.ts';
import type { CniRequest } from '../protocol/cni-request.ts';
import { workloadOfArgs, workloadOfNomad } from './args.ts';
import { type PodSource, workloadOfPod } from './pod.ts';
import { CONTAINERD_SOCKET, withContainerd } from '../containerd/connect.ts';
import { workloadOfContainerd } from '../containerd/workload.ts';

const CNITOOL = /^cnitool-[0-9a-f]{20}$/;

/** Rejects with UserError. */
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
  const workload = containerId.includes('-') ? await askContainerd(request, mode) : undefined;
  if (workload !== undefined) return workload;
  throw new UserError('LABELS_UNKNOWN', `cannot find the labels of container ${containerId}`, {
    hint: 'name its containerd with "containerdSocket" in the configuration, or add "labelSource": "args" if they are in CNI_ARGS',
  });
}

/** Podman 4 sends the container's name as that of a pod. */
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
