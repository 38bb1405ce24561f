/**
 * The commands `weir node list` and `weir health`. The first lists the hosts of the cluster. The second shows the
 * latency, path MTU and ports from this host to each of the others, so that an operator can find a blocked port or a
 * wrong MTU.
 */
import type { Command } from 'commander';
import {
  addListCommand,
  type Context,
  FAILED,
  type ListCommand,
  type OutputOptions,
  printable,
  show,
  table,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

function row({
  name,
  address,
  state,
  latencyMs,
  pathMtu,
  expectedMtu,
  ports,
}: api.HostHealth): (string | string[])[] {
  // "1400 of 1500" means that the path carries only 1400 bytes, although this host sends up to 1500.
  const mtu = pathMtu === expectedMtu ? `${pathMtu}` : `${pathMtu} of ${expectedMtu}`;
  const byState = [...new Set(ports.map((port) => port.state))].map((each) => {
    const found = ports.filter((port) => port.state === each);
    return `${each}: ${found.map(({ port, protocol }) => `${port}/${protocol.toLowerCase()}`).join(' ')}`;
  });
  const latency = latencyMs === undefined ? '' : `${latencyMs.toFixed(2)} ms`;
  return [name, address, state, latency, pathMtu === undefined ? '' : mtu, byState];
}

function human({ hosts }: api.ClusterHealth): string {
  if (hosts.length === 0) return 'There are no other hosts\n';
  const problems = hosts.flatMap((host) => host.problems).map((text) => `Problem: ${printable(text)}\n`);
  const rows = table(['HOST', 'ADDRESS', 'STATE', 'LATENCY', 'PATH MTU', 'PORTS'], hosts.map(row));
  return problems.length === 0 ? rows : `${rows}\n${problems.join('')}`;
}

export function addHealth(program: Command, context: Context): void {
  withOutput(program.command('health'))
    .description('show latency, path MTU and ports of the other hosts; exit with 1 if there is a problem')
    .action(async (options: OutputOptions, command: Command) => {
      const health = await context.client(command).call('getClusterHealth');
      await show(context.io, options, health, human);
      if (!health.healthy) context.exitCode = FAILED;
    });
}

const nodes: ListCommand<'listNodes'> = {
  operation: 'listNodes',
  description: 'list the hosts of the cluster',
  human: (items) =>
    table(
      ['NAME', 'ADDRESS', 'STATE', 'ROUTING', 'VERSION', 'POLICY REVISION', ''],
      items.map(({ name, address, state, routing, version, revision, local, isTemporary }) => [
        name,
        address,
        state,
        routing,
        version,
        revision === 0 ? 'unknown' : revision,
        [...(isTemporary ? ['temporary'] : []), ...(local ? ['this host'] : [])].join(', '),
      ]),
    ),
};

export function addNode(program: Command, context: Context): void {
  addListCommand(program.command('node').description('show hosts').command('list'), context, nodes);
}
