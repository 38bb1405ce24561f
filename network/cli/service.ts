/**
 * `weir service list`, `get`, `create`, `update` and `delete`. `list` and `get` also show the ports that containers
 * publish with `-p`. The API returns both kinds as `api.Service`, and a published port has an empty `name`.
 */
import { type Command, InvalidArgumentError } from 'commander';
import {
  collect,
  CommandError,
  type Context,
  facts,
  hostPort,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

interface ListOptions extends OutputOptions {
  project?: string;
  service?: string;
}

interface GetOptions extends OutputOptions {
  network?: string;
}

type SpecOptions = Omit<api.ServiceSpec, 'name' | 'backends'> & { backend?: string[] } & OutputOptions;

/** Formats an address with its port. Port 0 is left out: a Swarm service has all ports of its address. */
function addressText(address: string, port: number): string {
  return port === 0 ? address : hostPort(address, port);
}

function floatingText({ address, port }: { address: string; port: number }): string {
  return hostPort(address, port);
}

/** Returns the addresses of a service, and "*:8080" for a port on all addresses of the host. */
function frontends({ name, frontend, addresses, hostPorts, floating = [] }: api.Service): string[] {
  const own = addresses.map((address) => addressText(address, frontend.port));
  return name === '' ? own : [...own, ...hostPorts.map((port) => `*:${port}`), ...floating.map(floatingText)];
}

/** Returns the state to print. A healthy backend of another cluster is on standby while this cluster has a usable one. */
function stateText({ state, inUse }: api.ServiceBackend): string {
  return state === 'healthy' && inUse === false ? 'standby' : state;
}

function list(services: api.Service[]): string {
  const inCluster = services.some(({ backends }) => backends.some(({ remote }) => remote === true));
  const inMesh = services.some(({ backends }) => backends.some(({ cluster }) => cluster !== undefined));
  const headers = [
    'ID',
    'NAME',
    'FRONTEND',
    'PROTOCOL',
    'BACKEND',
    'STATE',
    'CONTAINER',
    'PROJECT',
    'SERVICE',
  ];
  return table(
    [...headers, ...(inCluster ? ['HOST'] : []), ...(inMesh ? ['CLUSTER'] : [])],
    services.map((each) => [
      each.id,
      each.name,
      frontends(each),
      each.protocol,
      each.backends.map(({ address, port }) => addressText(address, port)),
      each.backends.map(stateText),
      each.backends.map(({ container }) => container),
      each.project,
      each.service,
      inCluster ? each.backends.map(({ node }) => node) : '',
      inMesh ? each.backends.map(({ cluster }) => cluster ?? '-') : '',
    ]),
  );
}

function backendText(backend: api.ServiceBackend): string {
  const { address, port, container, cluster, weight } = backend;
  const details = [
    cluster === undefined ? container : `${container}@${cluster}`,
    stateText(backend),
    ...(weight > 1 ? [`weight ${weight}`] : []),
  ];
  return [addressText(address, port), ...details.filter((text) => text !== '')].join(' ');
}

const ORIGINS = {
  published: 'docker run -p',
  labels: 'labels of containers',
  command: 'weir service create',
  swarm: 'docker service create',
  kubernetes: 'Kubernetes',
  mesh: 'another cluster',
};

function block(found: api.Service): string {
  const { name, frontend, protocol, project, service, affinitySeconds, origin } = found;
  const backends = found.backends.map(backendText);
  const published = [...found.hostPorts.map(String), ...(found.floating ?? []).map(floatingText)];
  const named = [
    ['Names', found.names],
    ['Published ports', published.length === 0 ? 'none' : published],
    ['Affinity', affinitySeconds === 0 ? 'none' : `${affinitySeconds} s`],
  ] as const;
  return facts([
    ['Service', name === '' ? found.id : `${name} (${found.id})`],
    ['Frontend', found.addresses.map((address) => `${addressText(address, frontend.port)}/${protocol}`)],
    ['Backends', backends.length === 0 ? 'none: connections are refused' : backends],
    ...(name === '' ? [] : named),
    ...(project === '' ? [] : [['Compose', `${project} ${service}`] as const]),
    ['Network', found.network],
    ...(name === '' ? [['Endpoint', found.endpoint] as const] : []),
    ['Declared by', origin.length === 0 ? 'nothing now' : origin.map((each) => ORIGINS[each])],
  ]);
}

function blocks(services: api.Service[]): string {
  return services.map(block).join('\n');
}

function parseNumber(text: string): number {
  if (/^\d{1,5}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It must be a port number.');
}

const NONE = 'none';

/** Parses a repeatable option. "none" stands for an empty list, which removes the setting. */
function publishedPorts(text: string, before: (number | string)[] = []): (number | string)[] {
  return text === NONE ? before : [...before, text.includes(':') ? text : parseNumber(text)];
}

function texts(text: string, before: string[] = []): string[] {
  return text === NONE ? before : collect(text, before);
}

/** Adds the settings that `create` and `update` have in common. */
function withSettings(command: Command): Command {
  return withOutput(command)
    .argument('<name>', 'name of the service')
    .option('--network <name>', 'its Docker network')
    .option('--port <port>', 'port of the service', parseNumber)
    .option('--protocol <name>', 'tcp, udp or sctp (default: tcp)')
    .option('--target-port <port>', 'port of the containers (default: that of the service)', parseNumber)
    .option(
      '--selector <label>',
      'use containers with this label; none for no containers (may be repeated: all must match)',
      texts,
    )
    .option(
      '--backend <address:port>',
      'use a backend outside of Docker; add /WEIGHT; none to remove all (may be repeated)',
      texts,
    )
    .option(
      '--publish <port>',
      'publish on this port of the host, or on RANGE:PORT or ADDRESS:PORT; none to end it (may be repeated)',
      publishedPorts,
    )
    .option('--affinity <time>', 'keep clients at their backend for this time, as in 10m; 0 for none')
    .option('--check <check>', 'check of the --backend addresses: tcp, http:/PATH or none (default: tcp)');
}

/** Returns an action that sends the settings to the agent. */
function change(context: Context, operation: 'createService' | 'updateService') {
  return async (name: string, options: SpecOptions, command: Command): Promise<void> => {
    const { backend, output, ...settings } = options;
    const body: api.ServiceSpec = { name, ...settings, ...(backend && { backends: backend }) };
    const found = await context.client(command).call(operation, { body });
    await show(context.io, output === undefined ? {} : { output }, found, blocks);
  };
}

function deletionText(what: string, { count, containers, released }: api.Deletion): string {
  if (released !== undefined) return `Deleted ${what}, and released ${released.join(', ')}`;
  if (containers.length > 0)
    return `Deleted the settings of ${what} from commands. Labels of ${containers.join(', ')} still declare it`;
  return count === 0 ? `No ${what}` : `Deleted ${what}`;
}

function addChanges(group: Command, context: Context): void {
  withSettings(group.command('create'))
    .description('create a service; does nothing if it exists with these settings')
    .action(change(context, 'createService'));
  withSettings(group.command('update'))
    .description('change settings of a service; others stay as they are')
    .action(change(context, 'updateService'));
  group
    .command('delete')
    .description('delete a service and release its address')
    .argument('<name>', 'name of the service')
    .option('--network <name>', 'its Docker network, if several have a service of this name')
    .option('--port <port>', 'delete only this port of the service', parseNumber)
    .action(async (name: string, options: { network?: string; port?: number }, command: Command) => {
      const client = context.client(command);
      const found = await client.call('deleteService', { query: { name, ...options } });
      const what = options.port === undefined ? `service ${name}` : `port ${options.port} of service ${name}`;
      context.io.out(`${deletionText(what, found)}\n`);
    });
}

export function addService(program: Command, context: Context): void {
  const group = program
    .command('service')
    .description('manage services (load balancers with a virtual IP), and show published ports');
  withOutput(group.command('list'))
    .description('list the services and published ports of this host')
    .option('--project <name>', 'only those of this Compose project')
    .option('--service <name>', 'only those of this Compose service')
    .action(async (options: ListOptions, command: Command) => {
      const { project, service } = options;
      const found = await context.client(command).call('listServices', { query: { project, service } });
      await show(context.io, options, found, list);
    });
  withOutput(group.command('get'))
    .description('show a service, or a published port')
    .argument('<name|id>', 'name of a service, or ID in weir service list')
    .option('--network <name>', 'its Docker network, if several have a service of this name')
    .action(async (text: string, options: GetOptions, command: Command) => {
      const client = context.client(command);
      const isId = /^\d+$/.test(text);
      const found = isId
        ? [await client.call('getService', { id: text })]
        : await client.call('listServices', { query: { name: text, network: options.network } });
      const [only, ...others] = found;
      if (only === undefined)
        throw new CommandError(`no service ${text} on this host`, {
          hint: '"weir service list" shows all services',
        });
      if (others.length === 0) return show(context.io, options, only, block);
      return show(context.io, options, found, blocks);
    });
  addChanges(group, context);
}
