/**
 * `weir endpoint list`, `get` and `config`. The commands show an endpoint's addresses, its identity and whether policy
 * is enforced for it, and switch its audit mode. The table has the column names that users of Cilium know.
 */
import type { Command } from 'commander';
import {
  collect,
  CommandError,
  type Context,
  describeUnavailable,
  facts,
  type OutputOptions,
  printable,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';
import { parseOptions } from './options.ts';

interface Options extends OutputOptions {
  label?: string[];
  headers?: boolean;
  allHosts?: boolean;
}

const ENDPOINT =
  'endpoint number, container name or id, or container-id:…, docker-endpoint:…, ipv4:…, ipv6:…';
const HEADERS = [
  'ENDPOINT',
  ['POLICY (ingress)', 'ENFORCEMENT'],
  ['POLICY (egress)', 'ENFORCEMENT'],
  'IDENTITY',
  'LABELS (source:key[=value])',
  'IPv6',
  'IPv4',
  'STATUS',
  'CONTAINER',
];

/** Returns the text for the column ENFORCEMENT. As in Cilium, a policy in audit mode counts as disabled. */
function enforcement(enforced: boolean, { policy }: api.Endpoint): string {
  if (!enforced) return 'Disabled';
  return policy.audit ? 'Disabled (Audit)' : 'Enabled';
}

function row(endpoint: api.Endpoint): (string | number | string[])[] {
  return [
    endpoint.id,
    enforcement(endpoint.policy.ingress, endpoint),
    enforcement(endpoint.policy.egress, endpoint),
    endpoint.identity.id,
    endpoint.identity.labels,
    endpoint.ipv6,
    endpoint.ipv4,
    endpoint.state,
    endpoint.containerName,
  ];
}

function block(endpoint: api.Endpoint): string {
  return facts([
    ['Endpoint', endpoint.id],
    ['State', endpoint.state],
    ['Container', `${endpoint.containerName} ${endpoint.containerId.slice(0, 12)}`.trim()],
    ['Network', endpoint.network],
    ['Docker endpoint', endpoint.endpointId.slice(0, 12)],
    ['IPv4', endpoint.ipv4],
    ['IPv6', endpoint.ipv6],
    ['MAC', endpoint.mac],
    ['Interface', endpoint.interface],
    ['Identity', endpoint.identity.id],
    ['Labels', endpoint.identity.labels],
    ['Policy ingress', enforcement(endpoint.policy.ingress, endpoint)],
    ['Policy egress', enforcement(endpoint.policy.egress, endpoint)],
    ['Policy revision', endpoint.policy.revision],
  ]);
}

/** Prints the endpoints of the hosts that answer. Then throws CommandError if a host has not answered. */
async function listCluster(context: Context, options: Options, command: Command): Promise<void> {
  const { endpoints, unavailable } = (await context
    .client(command)
    .call('listEndpoints', { query: { labels: options.label, scope: 'cluster' } })) as api.ClusterEndpoints;
  const headers = options.headers === false ? undefined : [...HEADERS, 'HOST'];
  const rows = endpoints.map((endpoint) => [...row(endpoint), endpoint.node ?? '']);
  await show(context.io, options, endpoints, () => table(headers, rows));
  if (unavailable.length === 0) return;
  throw new CommandError(printable(`the list is incomplete: cannot ask ${describeUnavailable(unavailable)}`));
}

function addList(group: Command, context: Context): void {
  withOutput(group.command('list'))
    .description('list the endpoints of this host, or of all hosts')
    .option('-l, --label <label>', 'only endpoints with this label (may be repeated)', collect)
    .option('--all-hosts', 'the endpoints of all hosts of the cluster')
    .option('--no-headers', 'omit the column headers')
    .action(async (options: Options, command: Command) => {
      if (options.allHosts === true) return listCluster(context, options, command);
      const found = (await context
        .client(command)
        .call('listEndpoints', { query: { labels: options.label } })) as api.Endpoint[];
      const headers = options.headers === false ? undefined : HEADERS;
      return show(context.io, options, found, (endpoints) => table(headers, endpoints.map(row)));
    });
}

function addGet(group: Command, context: Context): void {
  withOutput(group.command('get'))
    .description('show an endpoint, all endpoints of a container, or all with a label')
    .argument('[id]', ENDPOINT)
    .option('-l, --label <label>', 'endpoints with this label (may be repeated)', collect)
    .action(async (id: string | undefined, options: Options, command: Command) => {
      if ((id === undefined) === (options.label === undefined))
        throw usage(
          'give either an endpoint or a label',
          'write weir endpoint get ID or weir endpoint get -l LABEL',
        );
      const client = context.client(command);
      const found = (await client.call('listEndpoints', {
        query: { id, labels: options.label },
      })) as api.Endpoint[];
      const [only, ...others] = found;
      if (id !== undefined && only !== undefined && others.length === 0)
        return show(context.io, options, only, block);
      return show(context.io, options, found, (endpoints) => endpoints.map(block).join('\n'));
    });
}

const MODES = { enable: 'Enabled', disable: 'Disabled', mixed: 'Mixed' };

const optionsText = ({ policyAuditMode }: api.EndpointOptions): string =>
  facts([['PolicyAuditMode', MODES[policyAuditMode]]]);

function addConfig(group: Command, context: Context): void {
  withOutput(group.command('config'))
    .description('show or change the options of an endpoint, or of all endpoints of a container')
    .argument('<id>', ENDPOINT)
    .argument('[option...]', 'PolicyAuditMode=enable or PolicyAuditMode=disable')
    .action(async (id: string, given: string[], options: OutputOptions, command: Command) => {
      const client = context.client(command);
      const found =
        given.length === 0
          ? await client.call('getEndpointConfig', { id })
          : await client.call('setEndpointConfig', { id, body: parseOptions(given) });
      await show(context.io, options, found, optionsText);
    });
}

export function addEndpoint(program: Command, context: Context): void {
  const group = program.command('endpoint').description('show endpoints and set their options');
  addList(group, context);
  addGet(group, context);
  addConfig(group, context);
}
