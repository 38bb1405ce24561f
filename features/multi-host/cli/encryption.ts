/**
 * The command `weir cluster encryption`, which turns WireGuard for the packets of containers between hosts on or off,
 * or replaces the keys. The agent only begins a change, and each host completes it in the background. So the command
 * polls until all hosts are ready, and otherwise reports those that are not.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import {
  type Client,
  CommandError,
  type Context,
  type OutputOptions,
  show,
  table,
  withOutput,
} from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';

const WAIT_MS = 60_000;
/** The time that the command still waits while a host reports a problem, because the change itself may solve it. */
const PROBLEM_MS = 15_000;
const POLL_MS = 200;

/** For each subcommand: the API operation that begins the change, the state that ends it, and the message on success. */
const CHANGES = {
  on: {
    operation: 'startEncryption',
    state: 'on',
    done: 'Packets of containers between hosts are encrypted',
  },
  off: { operation: 'stopEncryption', state: 'off', done: 'Packets between hosts are not encrypted' },
  rotate: { operation: 'rotateKeys', state: 'on', done: 'All hosts have new keys' },
} as const;

/** Changes the encryption, and waits until all hosts have done so. Throws CommandError with the hosts that have not. */
async function changeEncryption(client: Client, change: keyof typeof CHANGES): Promise<void> {
  const { operation, state } = CHANGES[change];
  let status = await client.call(operation);
  for (
    let waited = 0;
    status.state !== state || !status.hosts.every(({ ready }) => ready);
    waited += POLL_MS
  ) {
    const late = status.hosts.filter(({ ready }) => !ready);
    const problems = late.flatMap(({ name, message }) => (message === '' ? [] : `${name}: ${message}`));
    if (waited > (problems.length > 0 ? PROBLEM_MS : WAIT_MS)) {
      const reasons = problems.length > 0 ? problems : late.map(({ name }) => name);
      throw new CommandError(`encryption is ${status.state}, and waits for ${reasons.join('; ') || 'etcd'}`, {
        hint: 'the change continues by itself; see `weir cluster encryption status`',
      });
    }
    await sleep(POLL_MS);
    status = await client.call('getEncryption');
  }
}

/** Turns the encryption on before other hosts can join. */
export async function encryptNewCluster(client: Client): Promise<void> {
  try {
    await changeEncryption(client, 'on');
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    throw new CommandError(`this host is a cluster now, but ${error.message}`, {
      hint: 'continue with `weir cluster encryption on` and `weir cluster token`',
    });
  }
}

function statusText({ state, hosts }: api.Encryption): string {
  if (state === 'off' && hosts.every(({ ready }) => ready)) return 'Encryption: off\n';
  const rows = hosts.map(({ name, ready, implementation, publicKey, message }) => [
    name,
    ready ? 'ready' : 'waiting',
    implementation,
    publicKey,
    message,
  ]);
  return `Encryption: ${state}\n\n${table(['HOST', 'STATE', 'WIREGUARD', 'PUBLIC KEY', ''], rows)}`;
}

export function addEncryption(cluster: Command, context: Context): void {
  const group = cluster.command('encryption').description('encrypt packets of containers between hosts');
  const add = (change: keyof typeof CHANGES, description: string): Command =>
    group
      .command(change)
      .description(description)
      .action(async (_options: object, command: Command) => {
        const client = context.client(command);
        await changeEncryption(client, change);
        context.io.out(`${CHANGES[change].done}\n`);
        const { encryption } = (await client.call('getStatus')).components;
        if (encryption?.state === 'warning') context.io.err(`Warning: encryption is ${encryption.message}\n`);
      });
  add('on', 'encrypt with WireGuard on all hosts; connections stay open');
  add('off', 'send packets in the clear again');
  add('rotate', 'replace the keys of all hosts');
  withOutput(group.command('status'))
    .description('show whether packets are encrypted, and which hosts a change waits for')
    .action(async (options: OutputOptions, command: Command) => {
      await show(context.io, options, await context.client(command).call('getEncryption'), statusText);
    });
}
