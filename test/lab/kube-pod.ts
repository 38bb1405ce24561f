/** Pods without kubelet: an object in the namespace `shop`, and a call of the CNI plugin as kubelet's runtime makes it. */
import { addressIn, type CniCall, CniContainer, SERVER } from './cni.ts';
import type { LabHost } from './host.ts';
import type { LabKubernetes } from './kube.ts';
import { until } from './run.ts';

export const NETWORK = 'kubernetes';
const PODS = '/api/v1/namespaces/shop/pods';

export interface PodOptions {
  metadata: { name: string; labels?: object; annotations?: object; ownerReferences?: object[] };
  ports?: object[];
  /** Default: node1. */
  nodeName?: string;
  runtimeConfig?: object;
}

export interface LabPod {
  name: string;
  container: CniContainer;
  /** IPv4 and IPv6. */
  addresses: [string, string];
  urls: [string, string];
}

/** Creates the object, and returns its UID. */
export async function createPod(kube: LabKubernetes, options: PodOptions): Promise<string> {
  const { metadata, ports, nodeName = 'node1' } = options;
  const spec = {
    nodeName,
    serviceAccountName: 'default',
    containers: [{ name: 'main', image: 'lab', ports }],
  };
  const created = await kube.request('POST', PODS, { metadata, spec });
  return (JSON.parse(created) as { metadata: { uid: string } }).metadata.uid;
}

export function callOf(name: string, uid: string, runtimeConfig: object = {}): CniCall {
  const args = `IgnoreUnknown=1;K8S_POD_NAMESPACE=shop;K8S_POD_NAME=${name};K8S_POD_UID=${uid}`;
  return { network: NETWORK, args, config: { runtimeConfig } };
}

/** Starts a pod with a server on port 80. */
export async function startPod(kube: LabKubernetes, node: LabHost, options: PodOptions): Promise<LabPod> {
  const { name } = options.metadata;
  const container = await CniContainer.create(node.machine, name);
  const result = await container.add(callOf(name, await createPod(kube, options), options.runtimeConfig));
  node.machine.background(container.command(...SERVER));
  await until(`the server of ${name} listens`, () => container.reaches('http://127.0.0.1'));
  const [ipv4, ipv6] = [addressIn(result), addressIn(result, 1)];
  return { name, container, addresses: [ipv4, ipv6], urls: [`http://${ipv4}`, `http://[${ipv6}]`] };
}

export async function patchPod(kube: LabKubernetes, { name }: LabPod, metadata: object): Promise<void> {
  await kube.request('PATCH', `${PODS}/${name}`, { metadata });
}
