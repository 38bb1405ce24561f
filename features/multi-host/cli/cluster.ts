/**
 * The command `weir cluster`, which joins several hosts into a cluster, so that their containers share networks,
 * services and one policy. This file defines the options and formats the results; the agent does the work in
 * ../cluster/commands.ts. The agent restarts after the host has created, joined or left a cluster, and the commands
 * wait for that.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import {
  type Client,
  CommandError,
  type Context,
  type Io,
  type OutputOptions,
  show,
  table,
  usage,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { FORCE_HELP } from '../../../network/cli.ts';
import { addEncryption, encryptNewCluster } from './encryption.ts';
import { addToken, joinText, temporarySeconds } from './tokens.ts';

const START_MS = 60_000;
const RETRY_MS = 200;
/** For how long, and at which interval, a join is repeated while the agent says that it may succeed later. */
const PENDING = { forMs: 300_000, everyMs: 2_000 };
const ADDRESS = '--address <ip>';
const ADDRESS_HELP = 'address at which other hosts reach this one (default: that of the default route)';

interface AddressOption {
  address?: string;
}

/**
 * Waits until the agent has restarted, as a member of a cluster or without one. Until then, the old process may still
 * answer.
 */
async function restarted(client: Client, { isMember } = { isMember: true }): Promise<void> {
  for (let waited = 0; ; waited += RETRY_MS) {
    await sleep(RETRY_MS);
    try {
      // An agent without a cluster rejects this call with CLUSTER_NOT_FOUND.
      await client.call('getCluster');
      if (isMember) return;
    } catch (error) {
      if (!(error instanceof CommandError) || waited > START_MS) throw error;
      if (!isMember && error.code === 'CLUSTER_NOT_FOUND') return;
    }
  }
}

/** Waits until the agent has restarted with an etcd that works. */
async function recovered(client: Client): Promise<void> {
  for (let waited = 0; waited < START_MS; waited += RETRY_MS) {
    await sleep(RETRY_MS);
    const status = await client.call('getCluster').catch(() => undefined);
    if (status?.state === 'ok') return;
  }
  throw new CommandError('the agent has not started again', {
    hint: 'see its log, then run `weir cluster token`',
  });
}

function statusText({ name, hosts, message, members }: api.ClusterStatus): string {
  const rows = members.map(({ url, role, version, bytes, message: problem }) => [
    url,
    role,
    version,
    bytes === 0 ? '' : `${Math.ceil(bytes / 1024)} KiB`,
    problem,
  ]);
  return `Cluster ${name}: ${hosts} hosts, ${message}\n\n${table(['ETCD', 'ROLE', 'VERSION', 'SIZE', ''], rows)}`;
}

/** Reads a backup file. Throws CommandError if it cannot be read, or is not JSON. */
async function readBackup(file: string): Promise<unknown> {
  try {
    return JSON.parse(await readFile(file, 'utf8'));
  } catch (error) {
    throw new CommandError(`${file}: ${(error as Error).message}`, {
      hint: 'use a file that `weir cluster backup` has written',
    });
  }
}

function addBackup(group: Command, context: Context): void {
  group
    .command('backup')
    .description('write the policy, networks and services of the cluster to a file')
    .argument('<file>')
    .action(async (file: string, _options: object, command: Command) => {
      const backup = await context.client(command).call('backUpCluster');
      await writeFile(file, `${JSON.stringify(backup, undefined, 2)}\n`, { mode: 0o600 });
    });
  group
    .command('restore')
    .description('create a cluster with this host from a backup, and print the command for others')
    .argument('<file>')
    .option(ADDRESS, ADDRESS_HELP)
    .option('--force', FORCE_HELP)
    .action(async (file: string, { address, force }: AddressOption & { force?: true }, command: Command) => {
      const client = context.client(command);
      const body = await readBackup(file);
      const created = await client.call('restoreCluster', {
        body: body as api.ClusterBackup,
        query: { address, force },
      });
      await restarted(client);
      context.io.out(await createdText(client, created));
    });
}

async function createdText(client: Client, { token, address, isUnchanged }: api.JoinToken): Promise<string> {
  const encrypts = (await client.call('getEncryption')).state === 'on' ? ' and encryption' : '';
  return `This host ${isUnchanged ? 'is in a cluster already' : 'is a cluster now'}, with address ${address}${encrypts}. ${joinText(token)}`;
}

function recoveredText({ token, address, formerHosts = [] }: api.JoinToken): string {
  const reserved = `
The addresses of the containers of ${formerHosts.join(', ')} stay reserved. For a host that is lost for good:

    weir cluster evict HOST
`;
  return `This host continues the cluster, with address ${address}. On its other hosts, within 24 hours:

    weir cluster leave --force
    weir cluster join ${token}
${formerHosts.length > 0 ? reserved : ''}`;
}

function addRecover(group: Command, context: Context): void {
  group
    .command('recover')
    .description('continue the cluster with this host after etcd has lost its quorum for good')
    .option(ADDRESS, 'address at which other hosts reach this one (default: the present one)')
    .action(async ({ address }: AddressOption, command: Command) => {
      const client = context.client(command);
      const created = await client.call('recoverCluster', { query: { address } });
      await recovered(client);
      context.io.out(recoveredText(created));
    });
}

function addStatus(group: Command, context: Context): void {
  withOutput(group.command('status'))
    .description('show the etcd members of the cluster, and whether they have a quorum')
    .action(async (options: OutputOptions, command: Command) => {
      const status = await context.client(command).call('getCluster');
      await show(context.io, options, status, statusText);
    });
}

function addEvict(group: Command, context: Context): void {
  group
    .command('evict')
    .description('remove a host that cannot leave the cluster itself')
    .argument('<host>', 'name of the host')
    .action(async (host: string, _options: object, command: Command) => {
      const { hasValidCertificate, meshPeers, lastingTokens } = await context
        .client(command)
        .call('evictMember', { id: host });
      context.io.out(`${host} does not belong to the cluster any more\n`);
      if (meshPeers !== undefined)
        context.io.err(
          `Warning: it has the secrets of the connections with ${meshPeers.join(', ')}. If it may be in other hands, run \`weir mesh disconnect\` and connect again.\n`,
        );
      if (lastingTokens !== undefined)
        context.io.err(
          `Warning: it can join again if it has one of the tokens ${lastingTokens.join(', ')}. If it may be in other hands, run \`weir cluster token revoke\`.\n`,
        );
      if (hasValidCertificate)
        context.io.err(
          'Warning: its certificate is unknown and cannot be revoked. If it may have been copied, create a new cluster.\n',
        );
    });
}

function addInit(group: Command, context: Context): void {
  group
    .command('init')
    .description('create a cluster with this host, and print the command for others')
    .option(ADDRESS, ADDRESS_HELP)
    .option('--encrypt', 'encrypt packets of containers between hosts (default: if the address is public)')
    .action(async ({ address, encrypt }: AddressOption & { encrypt?: true }, command: Command) => {
      const client = context.client(command);
      const created = await client.call('createCluster', { query: { address } });
      await restarted(client);
      if (encrypt) await encryptNewCluster(client);
      context.io.out(await createdText(client, created));
    });
}

/** Repeats a join while it is pending, and prints each new reason once. */
async function joinWhenPossible(
  io: Io,
  attempt: () => Promise<api.JoinedCluster>,
): Promise<api.JoinedCluster> {
  let reason: string | undefined;
  for (const end = performance.now() + PENDING.forMs; ; await sleep(PENDING.everyMs))
    try {
      return await attempt();
    } catch (error) {
      // The agent of an evicted host restarts between two attempts, and an error without a code is from that.
      const isPending =
        error instanceof CommandError && (error.code ?? (reason && 'JOIN_PENDING')) === 'JOIN_PENDING';
      if (!isPending || performance.now() > end || io.interrupted.aborted) throw error;
      if (error.code !== undefined && error.message !== reason)
        io.err(`Waiting: ${(reason = error.message)}\n`);
    }
}

/** Waits until Docker has the cluster's networks, because Compose would otherwise create its own of the same names. */
async function awaitNetworks(io: Io, client: Client): Promise<void> {
  for (const end = performance.now() + START_MS; performance.now() < end; await sleep(RETRY_MS)) {
    const status = await client.call('getCluster').catch(() => undefined);
    if (status !== undefined && (status.hasNetworks !== false || status.state === 'failure')) return;
  }
  io.err("Warning: this host does not have the cluster's networks yet; see `weir status`.\n");
}

function addJoin(group: Command, context: Context): void {
  type Options = AddressOption & { skipCheck?: true; force?: true; replace?: true; temporary?: number };
  group
    .command('join')
    .description('join a cluster; its policy replaces that of this host')
    .argument('<token>', 'token of `weir cluster init` or `weir cluster token`')
    .argument('[host]', 'name or address of a host of the cluster, if those in the token do not answer')
    .option(ADDRESS, 'address at which other hosts reach this one (default: the one that leads to them)')
    .option(
      '--temporary <time>',
      'run no etcd, and be evicted after a silence of this time, such as 10m',
      temporarySeconds,
    )
    .option('--replace', 'evict a dead host that has the name or the address of this one')
    .option('--skip-check', 'join without checking ports and MTU')
    .option('--force', FORCE_HELP)
    .action(async (token: string, host: string | undefined, options: Options, command: Command) => {
      const [{ io }, client] = [context, context.client(command)];
      if (token.trim() === '')
        throw usage('the token is empty', 'write the one that `weir cluster token` prints');
      const { skipCheck, force, replace, temporary } = options;
      const body = {
        token: token.trim(),
        host,
        address: options.address,
        skipCheck,
        force,
        replace,
        temporarySeconds: temporary,
      };
      const joined = await joinWhenPossible(io, () => client.call('joinCluster', { body }));
      const { name, address, replacedRules = 0, isUnchanged } = joined;
      if (!isUnchanged) await restarted(client);
      await awaitNetworks(io, client);
      io.out(
        `This host belongs to cluster ${name} ${isUnchanged ? 'already' : 'now'}, with address ${address}\n`,
      );
      if (replacedRules > 0)
        io.err(`Warning: the policy of the cluster has replaced the ${replacedRules} rules of this host.\n`);
    });
}

export function addCluster(program: Command, context: Context): void {
  const group = program.command('cluster').description('connect several hosts');
  addInit(group, context);
  addJoin(group, context);
  addToken(group, context);
  addStatus(group, context);
  addEvict(group, context);
  addBackup(group, context);
  addRecover(group, context);
  addEncryption(group, context);
  group
    .command('leave')
    .description('leave the cluster; containers keep running')
    .option(
      '--force',
      'leave although the cluster does not answer, this host is its only etcd member, or it cuts an SSH connection',
    )
    .action(async ({ force }: { force?: true }, command: Command) => {
      const client = context.client(command);
      const query = { force };
      const { name } = await client.call('leaveCluster', { query });
      await restarted(client, { isMember: false });
      context.io.out(`This host has left cluster ${name}\n`);
    });
}
