/**
 * The agent's side of `weir kubernetes install`, which makes weir the network plugin of this Kubernetes node. It checks
 * the credentials for the API server, and changes nothing before that. Then it creates the network of all pods,
 * installs the CNI plugin, stores the credentials, and returns warnings about what would still keep pods from working.
 *
 * With `--services-only`, the host is a Docker host whose containers only use Kubernetes' Services. It gets neither the
 * network nor the plugin from this command.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { hostname, networkInterfaces } from 'node:os';
import { basename, dirname, join } from 'node:path';
import {
  type api,
  cidrContains,
  ipFamily,
  parseCidr,
  UserError,
  writeDurably,
} from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import type { RuntimeFolders } from '../../cni/index.ts';
import { type Credentials, isToken, readKubeconfig, renewedToken } from '../client/kubeconfig.ts';
import { type Access, checkAccess } from './access.ts';
import { findKubeProxy } from './kube-proxy.ts';
import { chooseNodeName } from './nodes.ts';
import { findRuntimeFolders, runtimeProblem } from './runtime.ts';
import { findNodeProblems, type HostFacts } from './status.ts';

/**
 * The default subnet of pods. It has 2,048 slices (the blocks of addresses that hosts claim), enough for 400 nodes with
 * kubelet's 110 pods each, and is outside the default CIDR of weir's cluster.
 */
const DEFAULT_SUBNET = '10.244.0.0/16';

export interface InstallHost {
  /** The folder for the credentials and the settings. */
  folder: string;
  /** The name of this host's node, if it is one already. */
  nodeName: string | undefined;
  facts(confDir?: string): HostFacts;
  createNetwork(spec: api.NetworkSpec): Promise<void>;
  installCni(request: api.CniInstallRequest): Promise<api.CniInstallation>;
}

/**
 * Stores the credentials and creates the network. It can be repeated, and takes effect at the agent's next start.
 * Rejects with UserError.
 */
export async function install(
  host: InstallHost,
  request: api.KubernetesInstallRequest,
): Promise<api.KubernetesInstallation> {
  const given = credentialsIn(request);
  const isNode = request.servicesOnly !== true;
  const access = await checkAccess(given, isNode ? 'node' : 'services');
  const { credentials, nodes } = access;
  const addresses = Object.values(networkInterfaces()).flatMap((all = []) =>
    all.map(({ address }) => address),
  );
  const nodeName = isNode
    ? chooseNodeName(nodes, { name: hostname(), addresses }, request.nodeName)
    : undefined;
  requireSameNode(host.nodeName, nodeName);
  const runtime = isNode ? await findRuntimeFolders() : undefined;
  const { files = [], default: first } = isNode ? await installPlugin(host, request, access, runtime) : {};
  const confDir = first && dirname(first.path);
  await store(host.folder, formatKubeconfig(credentials), { nodeName, confDir });
  const facts = host.facts(confDir);
  const problems = findNodeProblems({ ...facts, nodeName, nodes, kubeProxy: findKubeProxy() });
  return {
    server: credentials.server.origin,
    ...(nodeName !== undefined && { nodeName }),
    // `checkAccess` has exchanged the given credentials for the token of weir's service account
    hasOwnToken: credentials !== given,
    subnets: [...(facts.network?.pools ?? [])],
    files,
    warnings: [
      ...problems.map(([, message]) => message),
      ...(runtime === undefined
        ? missingLoopback(files)
        : [runtimeProblem(runtime, confDir, facts.remedies) ?? []].flat()),
      ...unreadRenewal(credentials),
    ],
  };
}

/**
 * Throws if the host would become another node, because its pods would lose their policy.
 * @error KUBERNETES_NODE_NAME `weir kubernetes install` must know which node of Kubernetes this host is, but the name
 * that it got or guessed is invalid, unknown, or that of another host. Pass this host's name in `kubectl get nodes`
 * with `--node-name`. If weir is already installed here under another node name, run `weir kubernetes uninstall` first.
 */
function requireSameNode(before: string | undefined, now: string | undefined): void {
  if (before !== undefined && before !== now)
    throw new UserError('KUBERNETES_NODE_NAME', `this host is the node ${before}`, {
      hint: 'run `weir kubernetes uninstall` first',
    });
}

async function installPlugin(
  host: InstallHost,
  request: api.KubernetesInstallRequest,
  access: Access,
  runtime: RuntimeFolders | undefined,
): Promise<api.CniInstallation> {
  const spec = planNetwork(request.subnets ?? [], host.facts().network?.pools, access);
  if (spec !== undefined) await host.createNetwork(spec);
  return host.installCni({ networks: [POD_NETWORK], default: true, ...chooseFolders(request, runtime) });
}

type Folders = Pick<api.CniInstallRequest, 'binDir' | 'confDir'>;

/** Returns the given folders, else those of the runtime. The installer has defaults for those that are missing. */
export function chooseFolders(given: Folders, runtime: RuntimeFolders | undefined): Folders {
  const { binDir = runtime?.binDirs[0], confDir = runtime?.confDir } = given;
  return { ...(binDir !== undefined && { binDir }), ...(confDir !== undefined && { confDir }) };
}

async function store(folder: string, credentials: string, settings: object): Promise<void> {
  const kubeconfig = join(folder, 'kubeconfig');
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  await writeDurably(kubeconfig, credentials, 0o600);
  await writeDurably(
    join(folder, 'settings.json'),
    `${JSON.stringify({ kubeconfig, ...settings })}\n`,
    0o600,
  );
}

/** Returns a warning if the agent will not be able to read a renewed token from its file. */
function unreadRenewal({ token = '', tokenFile }: Credentials): string[] {
  if (tokenFile === undefined || renewedToken(tokenFile, token) !== undefined) return [];
  return [
    `the agent uses a copy of the token: it reads a renewed one from ${tokenFile} only if it sees that file, and root owns it`,
  ];
}

/** Returns a warning if the CNI plugin `loopback` is in none of the folders into which weir's plugin was installed. */
function missingLoopback(files: readonly api.CniFile[]): string[] {
  const folders = files.flatMap(({ path }) => (basename(path) === 'weir' ? dirname(path) : []));
  if (folders.length === 0 || folders.some((folder) => existsSync(join(folder, 'loopback')))) return [];
  return [
    `containerd starts no pod without the plugin loopback in ${folders.join(' or ')}: install the package containernetworking-plugins or kubernetes-cni`,
  ];
}

/**
 * Chooses the subnets of the network of all pods. Returns the network to create; undefined if it exists, with the
 * subnets `present`. Throws UserError SUBNET_INVALID.
 */
export function planNetwork(
  given: readonly string[],
  present: readonly string[] | undefined,
  { clusterIps, nodes }: Pick<Access, 'clusterIps' | 'nodes'>,
): api.NetworkSpec | undefined {
  const wanted = given.map((text) => parseCidr(text).text);
  if (present !== undefined && !wanted.every((subnet) => present.includes(subnet)))
    throw new UserError(
      'SUBNET_INVALID',
      `network ${POD_NETWORK} exists already, with ${present.join(', ')}`,
      {
        hint: `leave out --subnet, or remove all pods and run: weir network delete ${POD_NETWORK}`,
      },
    );
  const subnets =
    present ?? (wanted.some((subnet) => ipFamily(subnet) === 4) ? wanted : [DEFAULT_SUBNET, ...wanted]);
  const taken = [
    ...clusterIps.map((address) => ({ address, owner: 'a Service' })),
    ...nodes.flatMap(({ name, addresses }) =>
      addresses.map((address) => ({ address, owner: `node ${name}` })),
    ),
  ];
  for (const subnet of subnets) {
    const found = taken.find(({ address }) => cidrContains(parseCidr(subnet), address));
    if (found !== undefined)
      throw new UserError(
        'SUBNET_INVALID',
        `the pods' subnet ${subnet} contains ${found.address} of ${found.owner}`,
        {
          hint: 'choose another one with --subnet',
        },
      );
  }
  return present === undefined ? podNetworkSpec(subnets) : undefined;
}

/**
 * Returns the network of pods. As in every Kubernetes, a client that has a route to a pod reaches it unless policy
 * denies that. The gateway mode `nat-unprotected` allows this.
 */
export function podNetworkSpec(subnets: readonly string[]): api.NetworkSpec {
  const options: Record<string, string> = { 'weir.span': 'cluster' };
  for (const subnet of subnets)
    options[`com.docker.network.bridge.gateway_mode_ipv${ipFamily(subnet)}`] = 'nat-unprotected';
  return { name: POD_NETWORK, subnets: [...subnets], options };
}

// The rest of this file takes the credentials of a request, and turns them into a kubeconfig that needs no other file.

/** Throws UserError KUBECONFIG_INVALID. */
export function credentialsIn({
  kubeconfig,
  server = '',
  ca = '',
  token = '',
  tokenFile,
}: api.KubernetesInstallRequest): Credentials {
  if (kubeconfig !== undefined) return readKubeconfig(kubeconfig);
  const url = URL.canParse(server) ? new URL(server) : undefined;
  if (url?.protocol !== 'https:' || url.username + url.password + url.search + url.hash !== '')
    throw invalid(
      'the address of the API server is no plain https:// URL',
      'give --server one such as https://192.0.2.1:6443',
    );
  if (!isCertificate(ca)) throw invalid('--ca-file has no certificate', 'give a PEM file such as ca.crt');
  if (!isToken(token.trim())) throw invalid('--token-file has no token', 'give a file with one line');
  return {
    server: url,
    tls: { ca: Buffer.from(ca) },
    token: token.trim(),
    ...(tokenFile !== undefined && { tokenFile }),
  };
}

export function formatKubeconfig({ server, tls, token, tokenFile }: Credentials): string {
  const name = 'weir';
  const cluster = {
    server: server.href.replace(/\/$/, ''),
    'certificate-authority-data': tls.ca?.toString('base64'),
    'tls-server-name': tls.servername,
  };
  const user = {
    token,
    tokenFile,
    'client-certificate-data': tls.cert?.toString('base64'),
    'client-key-data': tls.key?.toString('base64'),
  };
  const kubeconfig = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': name,
    contexts: [{ name, context: { cluster: name, user: name } }],
    clusters: [{ name, cluster }],
    users: [{ name, user }],
  };
  return `${JSON.stringify(kubeconfig, undefined, 2)}\n`;
}

function isCertificate(text: string): boolean {
  try {
    return new X509Certificate(text).raw.length > 0;
  } catch {
    return false;
  }
}

function invalid(message: string, hint: string): UserError {
  return new UserError('KUBECONFIG_INVALID', message, { hint });
}
