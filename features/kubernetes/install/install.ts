/** Makes this host a node, or a host that serves Services. Nothing changes before the credentials have been checked. */
import { existsSync, mkdirSync } from 'node:fs';
import { hostname, networkInterfaces } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { type api, UserError, writeDurably } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import { type Access, checkAccess } from './access.ts';
import { credentialsIn, formatKubeconfig } from './credentials.ts';
import { findKubeProxy } from './kube-proxy.ts';
import { planNetwork } from './network.ts';
import { chooseNodeName } from './nodes.ts';
import { type HostFacts, findNodeProblems } from './status.ts';

export interface InstallHost {
  /** For the credentials and the settings. */
  folder: string;
  /** The node that this host is now. */
  nodeName: string | undefined;
  facts(confDir?: string): HostFacts;
  createNetwork(spec: api.NetworkSpec): Promise<void>;
  installCni(request: api.CniInstallRequest): Promise<api.CniInstallation>;
}

/** Can be repeated. It takes effect at the agent's next start. Rejects with UserError. */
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
  const { files = [], default: first } = isNode ? await installPlugin(host, request, access) : {};
  const confDir = first && dirname(first.path);
  await store(host.folder, formatKubeconfig(credentials), { nodeName, confDir });
  const facts = host.facts(confDir);
  const problems = findNodeProblems({ ...facts, nodeName, nodes, kubeProxy: findKubeProxy() });
  return {
    server: credentials.server.origin,
    ...(nodeName !== undefined && { nodeName }),
    hasOwnToken: credentials !== given,
    subnets: [...(facts.network?.pools ?? [])],
    files,
    warnings: [...problems.map(([, message]) => message), ...missingLoopback(files)],
  };
}

/** Its pods would lose their policy. */
function requireSameNode(before: string | undefined, now: string | undefined): void {
  if (before !== undefined && before !== now)
    throw new UserError('KUBERNETES_NODE_NAME', `this host is the node ${before}`, {
      hint: 'run `weir kubernetes uninstall` first',
    });
}

async function installPlugin(
  host: InstallHost,
  { subnets = [], binDir, confDir }: api.KubernetesInstallRequest,
  access: Access,
): Promise<api.CniInstallation> {
  const spec = planNetwork(subnets, host.facts().network?.pools, access);
  if (spec !== undefined) await host.createNetwork(spec);
  const folders = { ...(binDir !== undefined && { binDir }), ...(confDir !== undefined && { confDir }) };
  return host.installCni({ networks: [POD_NETWORK], default: true, ...folders });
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

function missingLoopback(files: readonly api.CniFile[]): string[] {
  const folders = files.flatMap(({ path }) => (basename(path) === 'weir' ? dirname(path) : []));
  if (folders.length === 0 || folders.some((folder) => existsSync(join(folder, 'loopback')))) return [];
  return [
    `containerd starts no pod without the plugin loopback in ${folders.join(' or ')}: install the package containernetworking-plugins or kubernetes-cni`,
  ];
}
