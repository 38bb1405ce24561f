/**
 * `weir bpf`: prints the contents of the datapath's BPF maps as tables, for debugging. There is one subcommand for each
 * map, such as `weir bpf ct list` for the connections. The agent reads the maps (../api/bpf.ts).
 */
import type { Command } from 'commander';
import {
  addListCommand,
  type Context,
  hostPort,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

function policyTable(entries: api.BpfPolicyEntry[]): string {
  return table(
    ['IDENTITY', 'DIRECTION', 'PEER', 'LABELS', 'PORT/PROTO', 'VERDICT', 'RULE', 'GENERATION'],
    entries.map((entry) => [
      entry.identity,
      entry.direction,
      entry.peer,
      entry.peerName,
      `${entry.port}/${entry.protocol}`,
      entry.authentication ? `${entry.verdict} (authentication ${entry.authentication})` : entry.verdict,
      entry.rule === 0 ? 'default' : entry.rule,
      entry.generation,
    ]),
  );
}

function connectionTable(connections: api.BpfConnection[]): string {
  return table(
    ['PROTO', 'SOURCE', 'DESTINATION', 'IDENTITY', 'STATE', 'GENERATION', 'EXPIRES'],
    connections.map((connection) => [
      connection.protocol,
      hostPort(connection.source, connection.sourcePort),
      hostPort(connection.destination, connection.destinationPort),
      `${connection.sourceIdentity}->${connection.destinationIdentity}`,
      connection.state,
      connection.generation,
      `${connection.expiresInSeconds}s`,
    ]),
  );
}

function tunnelText({ tunnelEndpoint, cluster }: api.BpfIpcacheEntry): string {
  return cluster === undefined ? tunnelEndpoint : `cluster ${cluster}`;
}

function ipcacheTable(entries: api.BpfIpcacheEntry[]): string {
  return table(
    ['IP PREFIX/ADDRESS', 'IDENTITY', 'TUNNEL'],
    entries.map((entry) => [entry.cidr, entry.identity, tunnelText(entry)]),
  );
}

function tunnelTable(entries: api.BpfIpcacheEntry[]): string {
  const remote = entries.filter((entry) => tunnelText(entry) !== '');
  return table(
    ['TUNNEL', 'VALUE'],
    remote.map((entry) => [entry.cidr, tunnelText(entry)]),
  );
}

function endpointTable(endpoints: api.BpfEndpoint[]): string {
  return table(
    ['IP ADDRESS', 'LOCAL ENDPOINT INFO'],
    endpoints.map(({ address, endpoint, identity, ifindex, interface: device, mac, flags }) => [
      address,
      [
        `id=${endpoint} identity=${identity} ifindex=${ifindex} interface=${device} mac=${mac}`,
        ...flags,
      ].join(' '),
    ]),
  );
}

function serviceTable(services: api.BpfService[]): string {
  return table(
    ['SERVICE ADDRESS', 'PROTO', 'BACKEND ADDRESS', 'ID'],
    services.map(({ id, protocol, address, port, backendAddress, backendPort }) => [
      hostPort(address, port),
      protocol,
      hostPort(backendAddress, backendPort),
      id,
    ]),
  );
}

function metricsTable(metrics: api.BpfMetric[]): string {
  return table(
    ['REASON', 'DIRECTION', 'PACKETS', 'BYTES'],
    metrics.map(({ reason, direction, packets, bytes }) => [reason, direction, packets, bytes]),
  );
}

function addPolicy(group: Command, context: Context): void {
  const policy = group.command('policy').description('the policy map');
  const list = {
    operation: 'listBpfPolicy',
    description: 'list the policy entries of all endpoints',
    human: policyTable,
  } as const;
  addListCommand(policy.command('list'), context, list);
  withOutput(policy.command('get'))
    .description('list the entries of an endpoint')
    .argument('<endpoint>', 'an endpoint, as for weir endpoint get')
    .action(async (endpoint: string, options: OutputOptions, command: Command) => {
      const entries = await context.client(command).call('listBpfPolicy', { query: { endpoint } });
      await show(context.io, options, entries, policyTable);
    });
}

export function addBpf(program: Command, context: Context): void {
  const group = program.command('bpf').description('show the BPF maps of the datapath');
  const list = (name: string, what: string): Command => group.command(name).description(what).command('list');
  addPolicy(group, context);
  addListCommand(list('ct', 'the connection tracking table'), context, {
    operation: 'listBpfConnections',
    description: 'list the tracked connections',
    human: connectionTable,
  });
  addListCommand(list('ipcache', 'the identities of addresses'), context, {
    operation: 'listBpfIpcache',
    description: 'list the addresses and ranges with their identities',
    human: ipcacheTable,
  });
  addListCommand(list('tunnel', 'the hosts of remote containers'), context, {
    operation: 'listBpfIpcache',
    description: 'list the addresses of remote containers with their hosts',
    human: tunnelTable,
  });
  addListCommand(list('endpoint', 'the endpoint table'), context, {
    operation: 'listBpfEndpoints',
    description: 'list the endpoints of this host as the datapath has them',
    human: endpointTable,
  });
  addListCommand(list('lb', 'the map of published ports'), context, {
    operation: 'listBpfServices',
    description: 'list the frontends of services and published ports with their backends',
    human: serviceTable,
  });
  addListCommand(list('metrics', 'the counters'), context, {
    operation: 'listBpfMetrics',
    description: 'list the counts of packets and bytes by reason and direction',
    human: metricsTable,
  });
}
