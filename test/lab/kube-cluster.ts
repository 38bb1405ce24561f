/** Real nodes of Kubernetes without Docker, on which weir is installed as a user does it. */
import { kubeProgram } from '../support/peers.ts';
import { LabHost, WEIR } from './host.ts';
import { CLUSTER_DNS, LabNode, POD_IMAGE } from './kube-node.ts';
import { LabKubernetes } from './kube.ts';
import { Lan } from './lan.ts';
import type { LabNamespace } from './namespace.ts';

/** A machine beside the nodes, and their router. */
export const WORLD = '192.168.80.9';

export interface KubeClusterOptions {
  name: string;
  /** Their addresses are 192.168.80.1, fd80::1 and following. The first also has the control plane. */
  nodes: number;
  /** Further flags of `weir kubernetes install`. */
  flags?: string[];
  /** Runs CoreDNS as a Deployment. */
  hasDns?: boolean;
  /** Leaves the nodes without weir. */
  isBare?: boolean;
  /** The `weir` of the agents. Default: this checkout's. */
  program?: string;
}

export class KubeCluster implements AsyncDisposable {
  readonly segment: Lan;
  readonly world: LabNamespace;
  readonly hosts: LabHost[] = [];
  /** Named node1 and following. */
  readonly nodes: LabNode[] = [];
  #kubernetes: LabKubernetes | undefined;

  private constructor(segment: Lan, world: LabNamespace) {
    this.segment = segment;
    this.world = world;
  }

  /** Resolves when all nodes are ready. */
  static async start(options: KubeClusterOptions): Promise<KubeCluster> {
    const segment = await Lan.start(`${options.name}-lan`);
    const world = await segment.neighbour(`${options.name}-world`, `${WORLD}/24`, 'fd80::9/64');
    const cluster = new KubeCluster(segment, world);
    try {
      for (let count = 0; count < options.nodes; count++) await cluster.addNode(options);
      if (options.isBare !== true) await cluster.#install(options);
      if (options.hasDns === true) await cluster.kubernetes.apply(CORE_DNS);
      return cluster;
    } catch (error) {
      console.error(cluster.logs());
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  get kubernetes(): LabKubernetes {
    if (this.#kubernetes === undefined) throw new Error('Kubernetes is not running');
    return this.#kubernetes;
  }

  /** Adds a host at the next address, with a running agent. */
  async addHost(name: string, isWithoutDocker: boolean, program?: string): Promise<LabHost> {
    const host = await this.#addMachine(name, isWithoutDocker);
    await host.spawnAgent(['--node-name', `host${this.hosts.length}`], program).ready();
    return host;
  }

  /** Adds a host with kubelet. weir is not installed for Kubernetes. */
  async addNode({ name, hasDns, isBare, program }: Omit<KubeClusterOptions, 'nodes'>): Promise<LabNode> {
    const number = this.hosts.length + 1;
    const { machine } = await (isBare === true
      ? this.#addMachine(`${name}${number}`, true)
      : this.addHost(`${name}${number}`, true, program));
    const [address, binaries] = [`192.168.80.${number}`, hasDns === true ? [kubeProgram('coredns')] : []];
    this.#kubernetes ??= await LabKubernetes.start(machine, { address, hasControllers: true });
    const node = await LabNode.start(machine, this.kubernetes, { name: `node${number}`, address, binaries });
    this.nodes.push(node);
    return node;
  }

  async #addMachine(name: string, isWithoutDocker: boolean): Promise<LabHost> {
    const number = this.hosts.length + 1;
    const addresses = { address: `192.168.80.${number}/24`, address6: `fd80::${number}/64` };
    const lan = { segment: this.segment, gateway: WORLD, gateway6: 'fd80::9', ...addresses };
    const host = await LabHost.start({ name, lan, isWithoutDocker, resolvConf: `nameserver ${WORLD}\n` });
    this.hosts.push(host);
    return host;
  }

  /** Makes a host a member of the first one's cluster of weir. */
  async join(host: LabHost): Promise<void> {
    const [, token = ''] = /cluster join (\S+)/.exec(await this.hosts[0]!.weir('cluster', 'token')) ?? [];
    await host.weir('cluster', 'join', token);
  }

  /** Returns the last lines of the agents and kubelets. */
  logs(): string {
    const agents = this.hosts.map((host, at) => `--- agent ${at + 1}\n${host.agentLog(25)}`);
    return [...agents, ...this.nodes.map((node) => `--- kubelet ${node.name}\n${node.log('kubelet')}`)].join(
      '\n',
    );
  }

  async #install({ flags = [], program = WEIR }: KubeClusterOptions): Promise<void> {
    const [first, ...others] = this.hosts as [LabHost, ...LabHost[]];
    const { kubernetes } = this;
    await kubernetes.apply(await first.weir('kubernetes', 'install'));
    if (others.length > 0) await first.weir('cluster', 'init');
    for (const host of others) await this.join(host);
    const credentials = await kubernetes.flagsOfAccount('weir');
    for (const [at, node] of this.nodes.entries())
      await this.hosts[at]?.run([
        program,
        'kubernetes',
        'install',
        ...credentials,
        ...node.installFlags,
        ...flags,
      ]);
    for (const node of this.nodes) await node.ready();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const host of this.hosts) await host[Symbol.asyncDispose]();
    await this.segment[Symbol.asyncDispose]();
  }
}

const CORE_DNS = `---
{ apiVersion: v1, kind: ServiceAccount, metadata: { name: coredns, namespace: kube-system } }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: coredns }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
subjects: [{ kind: ServiceAccount, name: coredns, namespace: kube-system }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: coredns, namespace: kube-system }
data: { Corefile: ".:53 {\\n ready\\n kubernetes cluster.local\\n forward . ${WORLD}\\n}\\n" }
---
apiVersion: v1
kind: Service
metadata: { name: kube-dns, namespace: kube-system, labels: { k8s-app: kube-dns } }
spec:
  clusterIP: ${CLUSTER_DNS}
  selector: { k8s-app: kube-dns }
  ports: [{ name: dns, port: 53, protocol: UDP }, { name: dns-tcp, port: 53 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: coredns, namespace: kube-system }
spec:
  selector: { matchLabels: { k8s-app: kube-dns } }
  template:
    metadata: { labels: { k8s-app: kube-dns } }
    spec:
      serviceAccountName: coredns
      dnsPolicy: Default
      volumes: [{ name: config, configMap: { name: coredns } }]
      containers:
        - name: coredns
          image: ${POD_IMAGE}
          imagePullPolicy: Never
          command: [coredns, -conf, /config/Corefile]
          volumeMounts: [{ name: config, mountPath: /config }]
          readinessProbe: { httpGet: { port: 8181, path: /ready }, periodSeconds: 2 }
`;
