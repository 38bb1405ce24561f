/** Measures the memory of a node's agent. The objects are those of a real API server; each pod is a network namespace. */
import type { api } from '../../base/core/index.ts';
import { CniContainer, LabHost, LabKubernetes, sleep, until } from '../../test/index.ts';
import type { Bench } from '../bench.ts';
import { memory, row } from '../footprint.ts';

const COUNTS = { pods: 100, services: 1_000, policies: 200 };
const REPLICAS = 2;
const SETTLE_MS = 30_000;
const TIMEOUT_MS = 600_000;

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Each Service has two endpoints on other nodes. Each policy lets one application reach another. */
export async function createObjects(
  kubernetes: LabKubernetes,
  { pods, services, policies }: typeof COUNTS,
): Promise<void> {
  const app = (index: number): object => ({ app: `app${index % (pods / REPLICAS)}` });
  const create = (
    group: string,
    kind: string,
    count: number,
    objectOf: (index: number) => object,
  ): Promise<void> =>
    kubernetes.createAll(`${group}/v1/namespaces/default/${kind}`, range(count).map(objectOf));
  await create('/api', 'pods', pods, (index) => ({
    metadata: { name: `pod${index}`, labels: app(index) },
    spec: {
      nodeName: 'node1',
      containers: [{ name: 'main', image: 'none', ports: [{ name: 'http', containerPort: 80 }] }],
    },
  }));
  await create('/api', 'services', services, (index) => ({
    metadata: { name: `service${index}` },
    spec: { selector: app(index), ports: [{ port: 80 }] },
  }));
  await create('/apis/discovery.k8s.io', 'endpointslices', services, (index) => ({
    metadata: { name: `service${index}`, labels: { 'kubernetes.io/service-name': `service${index}` } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 80 }],
    endpoints: range(REPLICAS).map((replica) => ({
      addresses: [`10.244.${128 + 64 * replica + (index >> 8)}.${index & 0xff}`],
      nodeName: `node${2 + replica}`,
      conditions: { ready: true },
    })),
  }));
  await create('/apis/networking.k8s.io', 'networkpolicies', policies, (index) => ({
    metadata: { name: `policy${index}` },
    spec: {
      podSelector: { matchLabels: app(index) },
      ingress: [
        { from: [{ podSelector: { matchLabels: app(index + 1) } }], ports: [{ port: 1000 + index }] },
      ],
    },
  }));
}

/** Starts the API server and the agent. */
export async function makeNode(host: LabHost, flags: string[] = []): Promise<LabKubernetes> {
  const card =
    'ip link add eth0 up type veth peer name far && ip link set far up && ip addr add 192.168.80.1/24 dev eth0';
  await host.run(['sh', '-c', `${card} && ip route add default via 192.168.80.9`]);
  const kubernetes = await LabKubernetes.start(host.machine, { address: '192.168.80.1' });
  kubernetes.connect(host, 'node1');
  await host.agent(flags);
  await host.weir('network', 'create', '--subnet', '10.244.0.0/16', 'kubernetes');
  return kubernetes;
}

export async function startPods(host: LabHost, kubernetes: LabKubernetes): Promise<void> {
  const list = await kubernetes.request('GET', '/api/v1/pods');
  for (const { metadata } of (JSON.parse(list) as { items: { metadata: Record<string, string> }[] }).items) {
    const { name = '', uid } = metadata;
    const args = `K8S_POD_NAMESPACE=default;K8S_POD_NAME=${name};K8S_POD_UID=${uid}`;
    await (await CniContainer.create(host.machine, name)).add({ network: 'kubernetes', args });
  }
}

/** Returns the resident memory a while after the agent has all objects. */
async function settled(host: LabHost): Promise<number> {
  const isCurrent = async (): Promise<boolean> => {
    const { components } = JSON.parse((await host.attemptWeir('status', '-o', 'json')).stdout) as api.Status;
    return ['kubernetes', 'kubernetes-policy', 'kubernetes-services'].every(
      (name) => components[name]?.state === 'ok',
    );
  };
  await until('the view is current', isCurrent, TIMEOUT_MS);
  await sleep(SETTLE_MS);
  return memory(host.agentPid, 'VmRSS');
}

/** `scale` multiplies the number of objects. */
export function kubernetesMemory(scale: number): Bench {
  const counts = {
    pods: COUNTS.pods * scale,
    services: COUNTS.services * scale,
    policies: COUNTS.policies * scale,
  };
  const flags = scale === 1 ? [] : ['--bpf-map-size', 'backend=65536'];
  const bar = scale === 1 ? { atMost: 160 } : undefined;
  return async () => {
    await using host = await LabHost.start({ name: 'kube-memory', isWithoutDocker: true });
    const kubernetes = await makeNode(host, flags);
    const empty = await settled(host);
    await createObjects(kubernetes, counts);
    await startPods(host, kubernetes);
    const [grown, peak] = [await settled(host), memory(host.agentPid, 'VmHWM')];
    await host.killAgent();
    await host.agent(flags);
    return {
      title: `A node with ${counts.pods} pods, ${counts.services} Services and ${counts.policies} policies`,
      figures: [
        row('agent: resident memory without objects', 'MB', empty),
        row('agent: resident memory', 'MB', grown, bar),
        row('agent: resident memory after a restart', 'MB', await settled(host), bar),
        row('agent: most resident memory before that', 'MB', peak),
      ],
    };
  };
}
