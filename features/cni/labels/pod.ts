/** Pods of Kubernetes, whose labels the API server has. */
import { tryAddress, UserError } from '../../../base/core/index.ts';
import type { Container, PodFacts } from '../../../network/endpoint/index.ts';
import type { Workload } from '../attachments/contract.ts';
import type { CniRequest } from '../protocol/cni-request.ts';

export interface PodSource {
  /** Rejects with UserError if the pod must not start. */
  find(pod: {
    namespace: string;
    name: string;
    uid: string;
  }): Promise<PodFacts & Pick<Container, 'name'> & { nameservers?: string[] }>;
}

/** `pods` is undefined on a host that is no node. A pod has no labels that configure weir, and no aliases. */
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
  // the answers of a trusted server allow their addresses for the pods of all namespaces
  const servers = dns.servers.filter((server) => !nameservers.map(tryAddress).includes(server));
  return {
    runtime: 'kubernetes',
    container: { id, labels: {}, networks: [network], ...found },
    aliases: [],
    dns: { ...dns, servers },
  };
}
