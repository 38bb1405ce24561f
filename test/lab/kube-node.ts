/** A real node of Kubernetes on a lab machine: containerd and kubelet. It ends with the machine. */
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { kubeProgram, peer } from '../support/peers.ts';
import { archiveOf, fillRoot } from './image.ts';
import type { LabKubernetes } from './kube.ts';
import type { LabNamespace } from './namespace.ts';
import { until } from './run.ts';

/** Has busybox and curl. Pods need `imagePullPolicy: Never`. */
export const POD_IMAGE = 'localhost/lab:1';
export const CLUSTER_DNS = '10.96.0.10';
const SOCKET = '/run/node/containerd.sock';

/**
 * The first process of the node's PID namespace. kubelet writes into /var/lib and /var/log, and the chart's pod into /opt, which has the CNI configurations. As on Debian, containerd's plugins are not there. kubelet sets parameters of the
 * kernel that no namespace isolates: it finds files with the values that it wants in their place.
 */
const START = `
  cd "$1"
  mount -t proc proc /proc
  hostname raspberrypi
  mkdir -p var/{lib,log} parameters
  mount --bind var/lib /var/lib
  mount --bind var/log /var/log
  mkdir -p root-opt/cni/net.d
  mount --bind cni/net.d root-opt/cni/net.d
  mount --rbind root-opt /opt
  for pair in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \\
    kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
    file=parameters/$(basename "\${pair%=*}")
    echo "\${pair#*=}" >"$file"
    mount --bind "$file" "/proc/sys/\${pair%=*}"
  done
  for hierarchy in $(findmnt -rn -t cgroup,cgroup2 -o TARGET); do mkdir -p "$hierarchy/$2"; done
  containerd --config containerd.toml >>containerd.log 2>&1 &
  until [ -S ${SOCKET} ]; do sleep 0.1; done
  "\${@:3}" >>kubelet.log 2>&1 &
  wait`;

export interface NodeOptions {
  name: string;
  /** The machine's address on the way to the API server. */
  address: string;
  /** Further programs for `POD_IMAGE`: paths, or names on the PATH. */
  binaries?: string[];
}

/** Run it on a lab machine. It needs a Node with this name, but no kubelet, and writes its log into `folder`. */
export function kubeProxyCommand(
  { kubeconfig }: LabKubernetes,
  { name, mode, folder }: { name: string; mode: 'iptables' | 'nftables'; folder: string },
): string[] {
  return [
    ['sh', '-c', 'exec env -i PATH="$PATH" "$@" >>"$0" 2>&1', join(folder, 'kube-proxy.log')],
    [kubeProgram('kube-proxy'), `--kubeconfig=${kubeconfig}`, `--proxy-mode=${mode}`],
    [`--hostname-override=${name}`, '--oom-score-adj=0'],
    ['--conntrack-max-per-core=0'], // the size of the table belongs to the whole machine
  ].flat();
}

export class LabNode {
  readonly name: string;
  /** Has a log for each program. */
  readonly folder: string;
  /** Has the reference plugins, such as `loopback` and `ptp`. */
  readonly binDir: string;
  /** Empty at first, so the node is not ready. */
  readonly confDir: string;
  readonly #machine: LabNamespace;
  readonly #kubernetes: LabKubernetes;
  readonly #address: string;

  private constructor(machine: LabNamespace, kubernetes: LabKubernetes, options: NodeOptions) {
    this.#machine = machine;
    this.#kubernetes = kubernetes;
    this.#address = options.address;
    this.name = options.name;
    this.folder = join(machine.folder, 'node');
    this.binDir = join(this.folder, 'cni/bin');
    this.confDir = join(this.folder, 'cni/net.d');
  }

  /** Resolves when the API server knows the node. */
  static async start(
    machine: LabNamespace,
    kubernetes: LabKubernetes,
    options: NodeOptions,
  ): Promise<LabNode> {
    const node = new LabNode(machine, kubernetes, options);
    await node.#configure();
    await node.boot();
    const files = mkdtempSync(join(node.folder, 'files-'));
    await fillRoot(files, options.binaries ?? []);
    await node.importImage(POD_IMAGE, files);
    return node;
  }

  /** The flags of `weir kubernetes install` for this node. */
  get installFlags(): string[] {
    return ['--node-name', this.name, '--bin-dir', this.binDir, '--conf-dir', this.confDir];
  }

  /** Call it again after a reboot of the machine. */
  async boot(): Promise<void> {
    const command = [
      ['env', '-i', `PATH=${process.env['PATH']}`],
      ['unshare', '--pid', '--kill-child', '--uts', '--mount', '--propagation', 'unchanged'],
      ['bash', '-euc', START, 'node', this.folder, basename(this.#machine.folder)],
      [kubeProgram('kubelet'), '--config=kubelet.json', `--node-ip=${this.#address}`],
      // all nodes have the same host name
      [`--kubeconfig=${this.#kubernetes.kubeconfig}`, `--hostname-override=${this.name}`],
    ];
    this.#machine.background(command.flat());
    const isKnown = async (): Promise<boolean> =>
      existsSync(`/proc/${this.#machine.pid}/root${SOCKET}`) &&
      this.#kubernetes.request('GET', `/api/v1/nodes/${this.name}`).then(Boolean, () => false);
    await until(`node ${this.name} has registered`, isKnown, 300_000);
  }

  /** Resolves when the node has a network, and so takes pods. */
  async ready(): Promise<void> {
    await this.#kubernetes.kubectl('wait', '--for=condition=Ready', '--timeout=170s', `node/${this.name}`);
  }

  /** Makes an image of the files in a folder. Its name must start with `localhost/`. */
  async importImage(name: string, files: string, entrypoint?: string[]): Promise<void> {
    const config = { Cmd: ['sleep', 'inf'], Entrypoint: entrypoint };
    const archive = await archiveOf(
      files,
      join(mkdtempSync(join(this.folder, 'image-')), 'image'),
      name,
      config,
    );
    await this.importArchive(archive);
  }

  async importArchive(archive: string): Promise<void> {
    await this.#machine.run([
      'ctr',
      '--address',
      SOCKET,
      '--namespace',
      'k8s.io',
      'images',
      'import',
      archive,
    ]);
  }

  /** Returns the last lines of a program's output. */
  log(name: 'containerd' | 'kubelet' | 'kube-proxy'): string {
    return readFileSync(join(this.folder, `${name}.log`), 'utf8')
      .split('\n')
      .slice(-20)
      .join('\n');
  }

  async #configure(): Promise<void> {
    const path = (name: string): string => join(this.folder, name);
    const plugins = peer('containernetworking-plugins');
    mkdirSync(this.confDir, { recursive: true });
    for (const name of ['loopback', 'ptp', 'host-local', 'portmap'])
      cpSync(join(plugins, 'usr/lib/cni', name), join(this.binDir, name));
    const containerd = [
      `version = 2\nroot = "${path('containerd')}"\nstate = "/run/node/state"\ngrpc.address = "${SOCKET}"`,
      `[plugins."io.containerd.internal.v1.opt"]\npath = "${path('opt')}"`,
      `[plugins."io.containerd.grpc.v1.cri"]\nsandbox_image = "${POD_IMAGE}"\nrestrict_oom_score_adj = true`,
      `cni = { bin_dir = "${this.binDir}", conf_dir = "${this.confDir}" }\n`,
    ];
    writeFileSync(path('containerd.toml'), containerd.join('\n'));
    writeFileSync(path('resolv.conf'), 'nameserver 127.0.0.1\n');
    const kubelet = {
      apiVersion: 'kubelet.config.k8s.io/v1beta1',
      kind: 'KubeletConfiguration',
      containerRuntimeEndpoint: `unix://${SOCKET}`,
      authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
      authorization: { mode: 'AlwaysAllow' },
      cgroupRoot: `/${basename(this.#machine.folder)}`,
      failCgroupV1: false,
      failSwapOn: false,
      oomScoreAdj: 0,
      volumePluginDir: path('volume-plugins'),
      resolvConf: path('resolv.conf'),
      evictionHard: { 'memory.available': '1Mi' },
      imageGCHighThresholdPercent: 100,
      clusterDNS: [CLUSTER_DNS],
      clusterDomain: 'cluster.local',
    };
    writeFileSync(path('kubelet.json'), JSON.stringify(kubelet));
  }
}
