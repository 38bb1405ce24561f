/**
 * Defines the commands of `weir kubernetes`. `install` makes weir the network plugin of this Kubernetes node, and
 * `uninstall` removes it. With `--services-only`, the host does not become a node, and its Docker containers can only
 * use Kubernetes' Services. These commands read the credentials and call the agent, which does the work (install/) and
 * then restarts. The third command, `pod`, is the process that the Helm chart runs on each node (daemon-set/).
 */
import { readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import {
  type Client,
  collect,
  CommandError,
  type Context,
  printable,
  usage,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { absolute, fileText } from '../cni/cli.ts';
import type { PodOptions } from './daemon-set/pod.ts';

const START_MS = 60_000;
const RETRY_MS = 200;
/** Shown if the agent does not answer a change, so that it is unknown whether the change was made. */
const outcomeHint = 'see weir status, or run the command again';

interface InstallOptions {
  kubeconfig?: string;
  server?: string;
  caFile?: string;
  tokenFile?: string;
  nodeName?: string;
  subnet?: string[];
  binDir?: string;
  confDir?: string;
  servicesOnly?: true;
}

/** Waits until the agent has restarted. Before that, it may still answer with its old state. */
async function restarted(client: Client): Promise<void> {
  for (let waited = 0; waited < START_MS; waited += RETRY_MS) {
    const state = await client.call('getKubernetes').catch(() => undefined);
    if (state?.isRestarting === false) return;
    await sleep(RETRY_MS);
  }
  throw new CommandError('the agent has not started again', { hint: 'see its log' });
}

async function read(flag: string, file: string): Promise<string> {
  const text = await readFile(file, 'utf8').catch((error: Error) => {
    throw new CommandError(`${flag}: ${error.message}`);
  });
  if (text.trim() === '') throw new CommandError(`${flag}: ${file} is empty`);
  return text;
}

/** Builds the request from the options. Resolves to undefined if they contain no credentials. */
async function installRequest(options: InstallOptions): Promise<api.KubernetesInstallRequest | undefined> {
  const { kubeconfig, server, caFile, tokenFile, subnet, ...others } = options;
  const settings = { ...others, ...(subnet && { subnets: subnet }) };
  if (kubeconfig !== undefined) return { ...settings, kubeconfig: resolve(kubeconfig) };
  if ((server ?? caFile ?? tokenFile) === undefined) return undefined;
  if (server === undefined || caFile === undefined || tokenFile === undefined)
    throw usage('--server, --ca-file and --token-file belong together', 'give all three, or --kubeconfig');
  return {
    ...settings,
    server,
    ca: await read('--ca-file', caFile),
    token: await read('--token-file', tokenFile),
    // The agent reads a regular file again for a renewed token. A pipe can be read only once.
    ...((await stat(tokenFile)).isFile() && { tokenFile: resolve(tokenFile) }),
  };
}

/** Returns the instructions that follow the manifest if the user has given no credentials. */
function nextSteps({ servicesOnly }: InstallOptions): string {
  const [command, secret] = servicesOnly
    ? ['weir kubernetes install --services-only', 'weir-services']
    : ['weir kubernetes install', 'weir'];
  return `Nothing has changed on this host. Give these objects to \`kubectl apply -f -\` once. Then, on each host:

    ${command} --kubeconfig /etc/kubernetes/admin.conf

The agent stores only the token of its own service account. For a host that should not see the administrator's file:

    kubectl -n kube-system get secret ${secret} -o go-template='{{.data.token | base64decode}}' >token
    ${command} --server https://ADDRESS:6443 --ca-file /etc/kubernetes/pki/ca.crt --token-file token
`;
}

function installedText(result: api.KubernetesInstallation): string {
  const { server, nodeName, subnets, files, hasOwnToken, warnings } = result;
  const lines = [
    hasOwnToken
      ? "Stored the token of weir's service account, not the given credentials"
      : 'Stored the credentials',
    nodeName === undefined
      ? `This host serves the Services of ${server} now`
      : `This host is node ${nodeName} of ${server} now; new pods get addresses of ${subnets.join(', ')}`,
    ...warnings.map((warning) => `Warning: ${warning}`),
  ];
  return files.map(fileText).join('') + lines.map((line) => `${printable(line)}\n`).join('');
}

/** Resolves to the text for the user after the agent has restarted. */
async function install(client: Client, body: api.KubernetesInstallRequest): Promise<string> {
  const result = await client.call('installKubernetes', { body, outcomeHint });
  await restarted(client);
  return installedText(result);
}

function addInstall(group: Command, context: Context): void {
  const { io } = context;
  group
    .command('install')
    .description('print the objects for kubectl apply; with credentials, also make this host a node')
    .addOption(
      new Option(
        '--kubeconfig <file>',
        "API server and credentials; an administrator's are not stored",
      ).conflicts(['server', 'caFile', 'tokenFile']),
    )
    .option('--server <url>', 'address of the API server, not its ClusterIP')
    .option('--ca-file <file>', "certificate of the cluster's authority")
    .option('--token-file <file>', "token of weir's service account; read again when it is renewed")
    .option('--node-name <name>', 'name of this node (default: the node with an address of this host)')
    .option(
      '--subnet <cidr>',
      'for all pods; once for IPv4 and once for IPv6 (default: 10.244.0.0/16)',
      collect,
    )
    .option(
      '--bin-dir <folder>',
      "for CNI plugins (default: that of kubelet's containerd, else as for `cni install`)",
      absolute,
    )
    .option(
      '--conf-dir <folder>',
      "for CNI configurations (default: that of kubelet's containerd, else /etc/cni/net.d)",
      absolute,
    )
    .addOption(
      new Option(
        '--services-only',
        'for a Docker host that is no node: let its containers use Services',
      ).conflicts(['nodeName', 'subnet', 'binDir', 'confDir']),
    )
    .action(async (options: InstallOptions, command: Command) => {
      const [client, body] = [context.client(command), await installRequest(options)];
      const query = { servicesOnly: options.servicesOnly };
      io.out((await client.call('getKubernetesManifest', { query })).yaml);
      if (body === undefined) return io.err(nextSteps(options));
      io.err(await install(client, body));
    });
}

function addPod(group: Command, context: Context): void {
  group
    .command('pod')
    .description("be the process of the chart's DaemonSet, which runs an agent on its node")
    .requiredOption('--node-name <name>', 'name of the node')
    .requiredOption('--address <ip>', "address of the node in weir's cluster")
    .requiredOption('--secret <name>', 'Secret through which the nodes form that cluster')
    .option('--server <url>', 'address of the API server (default: the one that kubelet uses)')
    .option('--subnet <cidr>', 'as for install', collect)
    .option('--bin-dir <folder>', 'as for install', absolute)
    .option('--conf-dir <folder>', 'as for install', absolute)
    .option('--cleanup', 'remove weir from the node instead')
    .argument('[flags...]', 'for the agent, after --')
    .action(async (settings: string[], options: Omit<PodOptions, 'settings'>, command: Command) => {
      const [agent, { runPod }] = [context.client(command), await import('./daemon-set/pod.ts')];
      const log = (line: string): void => context.io.err(`pod: ${line}\n`);
      await runPod({ ...options, settings }, { agent, log, install: (body) => install(agent, body) });
    });
}

export function addKubernetes(program: Command, context: Context): void {
  const group = program.command('kubernetes').description('be the network of Kubernetes');
  addInstall(group, context);
  addPod(group, context);
  group
    .command('uninstall')
    .description('remove the credentials and the CNI configuration; fails while this host has pods')
    .action(async (_options: object, command: Command) => {
      const client = context.client(command);
      const { role, removed } = await client.call('uninstallKubernetes', {
        outcomeHint,
      });
      if (role === 'none') return context.io.out('This host does not use Kubernetes\n');
      await restarted(client);
      context.io.out(removed.map((line) => `${printable(line)}\n`).join(''));
      if (role === 'node')
        context.io.out('After the last node, remove the network too: weir network delete kubernetes\n');
    });
}
