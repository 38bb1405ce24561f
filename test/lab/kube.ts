/** The real control plane of Kubernetes on a lab machine. It ends with the machine. kube-node.ts adds nodes. */
import type { ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kubeProgram } from '../support/peers.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { exitCode, type Result, run, until } from './run.ts';

const LOOPBACK = '127.0.0.1';
const ETCD = `http://${LOOPBACK}:12379`;

export interface KubernetesOptions {
  /** An IPv4 address of the machine. Default: loopback, where the Service `kubernetes` has no endpoint. */
  address?: string;
  /** Also starts the controller manager and the scheduler, which Deployments, EndpointSlices and nodes need. */
  hasControllers?: boolean;
}

export class LabKubernetes {
  readonly server: string;
  /** Has `ca.crt`, `token`, `kubeconfig`, and a log for each program. */
  readonly folder: string;
  readonly #machine: LabNamespace;
  readonly #options: KubernetesOptions;
  readonly #token = randomUUID();
  #apiServer: ChildProcess | undefined;

  private constructor(machine: LabNamespace, options: KubernetesOptions) {
    this.#machine = machine;
    this.#options = options;
    this.server = `https://${options.address ?? LOOPBACK}:6443`;
    this.folder = join(machine.folder, 'control-plane');
  }

  /** Services get their addresses from 10.96.0.0/16 and fd96::/112. */
  static async start(machine: LabNamespace, options: KubernetesOptions = {}): Promise<LabKubernetes> {
    const kubernetes = new LabKubernetes(machine, options);
    await kubernetes.#createCredentials();
    await kubernetes.startAll();
    return kubernetes;
  }

  /** The administrator's credentials. */
  get kubeconfig(): string {
    return join(this.folder, 'kubeconfig');
  }

  /** Call it again after a reboot of the machine. */
  async startAll(): Promise<void> {
    this.#spawn('etcd', 'etcd', [
      '--data-dir=etcd',
      `--listen-client-urls=${ETCD}`,
      `--advertise-client-urls=${ETCD}`,
      `--listen-peer-urls=http://${LOOPBACK}:12380`,
    ]);
    await this.startApiServer();
    if (this.#options.hasControllers === true) await this.#startControllers();
  }

  async startApiServer(): Promise<void> {
    const { address, hasControllers = false } = this.#options;
    const child = this.#spawn('api-server', kubeProgram('kube-apiserver'), [
      `--etcd-servers=${ETCD}`,
      `--advertise-address=${address ?? LOOPBACK}`,
      `--endpoint-reconciler-type=${address === undefined ? 'none' : 'lease'}`,
      `--disable-admission-plugins=${hasControllers ? '' : 'ServiceAccount'}`,
      '--tls-cert-file=ca.crt',
      '--tls-private-key-file=key',
      '--token-auth-file=users',
      '--authorization-mode=RBAC',
      '--allow-privileged',
      '--service-cluster-ip-range=10.96.0.0/16,fd96::/112',
      '--service-account-issuer=https://kubernetes.default.svc',
      '--service-account-key-file=key',
      '--service-account-signing-key-file=key',
      '--kubelet-preferred-address-types=InternalIP',
      '--feature-gates=SizeBasedListCostEstimate=false', // etcd 3.4 cannot answer it
    ]);
    this.#apiServer = child;
    const answers = (path: string): Promise<boolean> => this.request('GET', path).then(Boolean, () => false);
    const isReady = async (): Promise<boolean> => {
      if (child.exitCode !== null) throw new Error(`the API server ended:\n${this.log('api-server')}`);
      return (await answers('/readyz')) && answers('/api/v1/namespaces/default');
    };
    await until('the API server is ready', isReady, 300_000);
  }

  /** Kills the API server. Its objects stay in etcd. */
  async stopApiServer(): Promise<void> {
    if (this.#apiServer === undefined) return;
    const ended = exitCode(this.#apiServer);
    this.#apiServer.kill('SIGKILL');
    await ended;
  }

  /** Calls the API as its administrator, much faster than kubectl. PATCH merges. Rejects unless the call succeeds. */
  request(method: string, path: string, body?: object): Promise<string> {
    const type = method === 'PATCH' ? 'merge-patch+json' : 'json';
    const command = [
      ['curl', '-gsS', '--fail-with-body', '--noproxy', '*', '--cacert', join(this.folder, 'ca.crt')],
      ['-X', method, '-H', `Authorization: Bearer ${this.#token}`, this.server + path],
      body === undefined ? [] : ['-H', `Content-Type: application/${type}`, '--data-binary', '@-'],
    ];
    return this.#machine.run(command.flat(), { input: JSON.stringify(body ?? {}) });
  }

  /** Creates thousands of objects below one path with a single curl. */
  async createAll(path: string, objects: readonly object[]): Promise<void> {
    if (objects.length === 0) return;
    const common = [
      `url = "${this.server}${path}"\nnoproxy = "*"\nfail\noutput = /dev/null`,
      `cacert = "${join(this.folder, 'ca.crt')}"\noauth2-bearer = "${this.#token}"`,
    ].join('\n');
    const calls = objects.map((object) => `${common}\njson = ${JSON.stringify(JSON.stringify(object))}\n`);
    const command = ['curl', '-sS', '--fail-early', '--parallel', '--parallel-max', '8', '--config', '-'];
    await this.#machine.run(command, { input: calls.join('next\n'), timeoutMs: 1_800_000 });
  }

  /** Rejects if the exit code is not 0. */
  kubectl(...words: string[]): Promise<string> {
    return this.#machine.run(this.#kubectl(words));
  }

  /** Rejects if the exit code is not 0. */
  helm(...words: string[]): Promise<string> {
    const command = [
      'env',
      'NO_PROXY=*',
      `HOME=${this.folder}`,
      kubeProgram('helm'),
      '--kubeconfig',
      this.kubeconfig,
    ];
    return this.#machine.run([...command, ...words], { timeoutMs: 900_000 });
  }

  attemptKubectl(...words: string[]): Promise<Result> {
    return this.#machine.attempt(this.#kubectl(words));
  }

  /** Creates or changes objects, which may be given as YAML. */
  async apply(objects: readonly object[] | string): Promise<void> {
    const input =
      typeof objects === 'string'
        ? objects
        : JSON.stringify({ apiVersion: 'v1', kind: 'List', items: objects });
    const words = ['apply', '--server-side', '--force-conflicts', '--validate=false', '-f', '-'];
    await this.#machine.run(this.#kubectl(words), { input });
  }

  /** The next agent of this host uses the API server as its administrator. Without `nodeName`, it only watches Services. */
  connect(host: LabHost, nodeName?: string): void {
    const folder = join(host.machine.folder, 'var/lib/weir/kubernetes');
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    writeFileSync(join(folder, 'settings.json'), JSON.stringify({ kubeconfig: this.kubeconfig, nodeName }));
  }

  /** Returns the flags of `weir kubernetes install` for the token of one of weir's accounts. Needs the controllers. */
  async flagsOfAccount(name: string): Promise<string[]> {
    const token = await until(`account ${name} has a token`, async () => {
      const secret = await this.request('GET', `/api/v1/namespaces/kube-system/secrets/${name}`);
      return (JSON.parse(secret) as { data?: { token?: string } }).data?.token;
    });
    const file = join(this.folder, `${name}.token`);
    writeFileSync(file, Buffer.from(token, 'base64'));
    return ['--server', this.server, '--ca-file', join(this.folder, 'ca.crt'), '--token-file', file];
  }

  /** Returns the last lines of a program's output. */
  log(name: 'etcd' | 'api-server' | 'controllers' | 'scheduler'): string {
    return readFileSync(join(this.folder, `${name}.log`), 'utf8')
      .split('\n')
      .slice(-20)
      .join('\n');
  }

  #kubectl(words: string[]): string[] {
    const files = ['--kubeconfig', this.kubeconfig, '--cache-dir', join(this.folder, 'cache')];
    return ['env', 'NO_PROXY=*', kubeProgram('kubectl'), ...files, ...words];
  }

  #spawn(name: string, program: string, flags: string[]): ChildProcess {
    const script = 'cd "$0" && exec >>"$1.log" 2>&1 && shift && exec env -i PATH="$PATH" "$@"';
    return this.#machine.background(['sh', '-c', script, this.folder, name, program, ...flags]);
  }

  async #startControllers(): Promise<void> {
    const flags = ['--kubeconfig=kubeconfig', '--leader-elect=false', '--secure-port=0'];
    this.#spawn('scheduler', kubeProgram('kube-scheduler'), flags);
    this.#spawn('controllers', kubeProgram('kube-controller-manager'), [
      ...flags,
      '--root-ca-file=ca.crt',
      '--service-account-private-key-file=key',
      '--flex-volume-plugin-dir=volume-plugins',
    ]);
    const account = '/api/v1/namespaces/default/serviceaccounts/default';
    await until('the controllers work', () => this.request('GET', account).catch(() => false), 300_000);
  }

  async #createCredentials(): Promise<void> {
    const path = (name: string): string => join(this.folder, name);
    const names = `IP:${this.#options.address ?? LOOPBACK},IP:10.96.0.1,DNS:kubernetes.default.svc`;
    mkdirSync(this.folder);
    const command = [
      ['openssl', 'req', '-x509', '-nodes', '-newkey', 'rsa:2048', '-subj', '/CN=kubernetes'],
      ['-addext', `subjectAltName=${names}`, '-keyout', path('key'), '-out', path('ca.crt')],
    ];
    await run(command.flat());
    writeFileSync(path('token'), this.#token);
    writeFileSync(path('users'), `${this.#token},admin,admin,system:masters\n`);
    const cluster = {
      server: this.server,
      'certificate-authority-data': readFileSync(path('ca.crt'), 'base64'),
    };
    const kubeconfig = {
      apiVersion: 'v1',
      kind: 'Config',
      'current-context': 'lab',
      clusters: [{ name: 'lab', cluster }],
      users: [{ name: 'admin', user: { token: this.#token } }],
      contexts: [{ name: 'lab', context: { cluster: 'lab', user: 'admin' } }],
    };
    writeFileSync(this.kubeconfig, JSON.stringify(kubeconfig));
  }
}
