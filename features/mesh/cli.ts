/**
 * The command `weir mesh`, which connects this cluster with others, so that their containers reach each other. Each
 * cluster first runs `init`. One of them prints a token, and the other passes it to `connect`. `status` shows the
 * connections, and `disconnect` ends one. This file defines the options and formats the results; the agent does the
 * work in commands.ts.
 */
import type { Command } from 'commander';
import {
  type Context,
  FAILED,
  type Io,
  type OutputOptions,
  printable,
  show,
  table,
  usage,
  withOutput,
} from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

const CONNECT_MS = 120_000;
/** The hint for a request that gets no answer, so that it is unknown whether the change was made. */
const outcomeHint = 'see `weir mesh status`';

function tokenText({ token }: api.MeshToken): string {
  return `In the other cluster, after its own \`weir mesh init\` and within 24 hours:\n\n    weir mesh connect ${token}\n`;
}

function warnOfUnchecked(io: Io, hosts: readonly string[] = []): void {
  if (hosts.length > 0)
    io.err(
      `Warning: these hosts of this cluster do not answer, and were not checked: ${printable(hosts.join(', '))}\n`,
    );
}

/** Returns one line for each fault, with the hosts of this cluster that have it. */
function problemsText(faults: readonly api.MeshFault[]): string {
  const seen = new Map<string, string[]>();
  for (const { message, from } of faults) seen.set(message, [...(seen.get(message) ?? []), from]);
  return [...seen]
    .map(([message, hosts]) => `${printable(`Problem on ${hosts.join(', ')}: ${message}`)}\n`)
    .join('');
}

function connectionText({ name, cidr, state, hosts, containers, isNew, faults }: api.MeshConnection): string {
  const start = `This cluster is connected with ${name} (${cidr}) ${isNew ? 'now' : 'already'}`;
  if (state === 'connected') return `${start}: ${hosts} hosts, ${containers} containers\n`;
  return `${start}, but the state is ${state}. The agents keep trying; ${outcomeHint}.\n${problemsText(faults)}`;
}

function disconnectionText({ name, self, isMutual, validTokens }: api.MeshDisconnection): string {
  const lines = [`This cluster is not connected with ${name} any more`];
  if (!isMutual) lines.push(`Cluster ${name} did not answer. Run there: weir mesh disconnect ${self}`);
  if (validTokens > 0)
    lines.push('Tokens of this cluster are still valid. To make them invalid: weir mesh token --rotate');
  return `${lines.join('\n')}\n`;
}

function statusText({ self, clusters }: api.MeshStatus): string {
  if (self === undefined)
    return 'There is no mesh. To begin, run in a cluster: weir mesh init NAME --cidr RANGE\n';
  const start = `This cluster is ${self.name}, with the range ${self.cidr}`;
  if (clusters.length === 0)
    return `${start}. It is connected with no other: run \`weir mesh token\` here, and the command that it prints there.\n`;
  const rows = clusters.map(({ name, cidr, state, hosts, containers }) => [
    name,
    cidr,
    state,
    hosts,
    containers,
  ]);
  const problems = problemsText(clusters.flatMap(({ faults }) => faults));
  return `${start}\n\n${table(['CLUSTER', 'RANGE', 'STATE', 'HOSTS', 'CONTAINERS'], rows)}${problems && `\n${problems}`}`;
}

function addInit(group: Command, context: Context): void {
  withOutput(group.command('init'))
    .description('give this cluster a name and a range, and print the command for other clusters')
    .argument('<name>', 'name of this cluster in rules and DNS, such as eu')
    .requiredOption('--cidr <range>', 'IPv4 range of its mesh networks, such as 10.221.0.0/16')
    .action(async (name: string, options: OutputOptions & { cidr: string }, command: Command) => {
      const call = { body: { name, cidr: options.cidr }, outcomeHint };
      const created = await context.client(command).call('initMesh', call);
      const start = `This cluster is ${created.name}, with the range ${created.cidr}.`;
      await show(context.io, options, created, () => `${start} ${tokenText(created)}`);
      warnOfUnchecked(context.io, created.unchecked);
    });
}

function addToken(group: Command, context: Context): void {
  withOutput(group.command('token'))
    .description('print the command with which another cluster connects')
    .option('--rotate', 'make all earlier tokens invalid; connected clusters stay connected')
    .action(async (options: OutputOptions & { rotate?: true }, command: Command) => {
      const call = { query: { rotate: options.rotate } };
      const created = await context.client(command).call('createMeshToken', call);
      await show(context.io, options, created, tokenText);
    });
}

function addConnect(group: Command, context: Context): void {
  withOutput(group.command('connect'))
    .description('connect this cluster with the one that has printed the token')
    .argument('<token...>', 'token of `weir mesh init` or `weir mesh token`, or - for standard input')
    .action(async (words: string[], options: OutputOptions, command: Command) => {
      // A pasted token may have been split at spaces or line breaks. The agent removes these again.
      const token = (words.join() === '-' ? await context.io.readStdin() : words.join(' ')).trim();
      if (token === '') throw usage('the token is empty', 'run `weir mesh token` in the other cluster');
      const call = { body: { token }, timeoutMs: CONNECT_MS, outcomeHint };
      const connection = await context.client(command).call('connectCluster', call);
      await show(context.io, options, connection, connectionText);
      warnOfUnchecked(context.io, connection.unchecked);
    });
}

function addStatus(group: Command, context: Context): void {
  withOutput(group.command('status'))
    .description('show the connected clusters; exit with 1 if a host of this cluster has a problem with one')
    .action(async (options: OutputOptions, command: Command) => {
      const status = await context.client(command).call('getMesh');
      await show(context.io, options, status.clusters, () => statusText(status));
      warnOfUnchecked(context.io, status.unchecked);
      if (!status.healthy) context.exitCode = FAILED;
    });
}

function addDisconnect(group: Command, context: Context): void {
  withOutput(group.command('disconnect'))
    .description('end the connection with a cluster, also while that is down')
    .argument('<name>', 'name of the other cluster')
    .action(async (name: string, options: OutputOptions, command: Command) => {
      const ended = await context.client(command).call('disconnectCluster', { id: name, outcomeHint });
      await show(context.io, options, ended, disconnectionText);
    });
}

export function addMesh(program: Command, context: Context): void {
  const group = program.command('mesh').description('connect several clusters');
  for (const add of [addInit, addToken, addConnect, addStatus, addDisconnect]) add(group, context);
}
