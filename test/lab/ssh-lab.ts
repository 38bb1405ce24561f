/** OpenSSH's server and client on lab machines. The server has an account and keys of its own. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { peer } from '../support/peers.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { run, until } from './run.ts';

const PACKAGE = peer('openssh-server');
const ACCOUNTS = 'root:*:0:0::/:/bin/sh\nadmin:*:0:0::/:/bin/sh\nsshd:*:65533:65534::/run/sshd:/bin/false\n';
const LIBRARIES = ['lib', 'usr/lib'].flatMap((folder) =>
  ['x86_64', 'aarch64'].map((machine) => join(PACKAGE, folder, `${machine}-linux-gnu`)),
);

const keyOf = ({ machine }: LabHost): string => join(machine.folder, 'ssh-key');

/** Returns the command line of a server for this host. Without `-i` in `flags`, it needs a port. */
export async function sshdCommand(host: LabHost, ...flags: string[]): Promise<string[]> {
  const [key, accounts] = [keyOf(host), join(host.machine.folder, 'passwd')];
  if (!existsSync(key))
    await run([join(PACKAGE, 'usr/bin/ssh-keygen'), '-q', '-t', 'ed25519', '-N', '', '-f', key]);
  writeFileSync(accounts, ACCOUNTS);
  await host.run([
    'sh',
    '-ec',
    `[ -d /run/sshd ] || { mkdir /run/sshd; mount --bind ${accounts} /etc/passwd; }`,
  ]);
  const options = [`AuthorizedKeysFile=${key}.pub`, 'StrictModes=no', 'PermitRootLogin=yes', 'PidFile=none'];
  return [
    'env',
    `LD_LIBRARY_PATH=${LIBRARIES.join(':')}`,
    join(PACKAGE, 'usr/sbin/sshd'),
    '-f',
    '/dev/null',
    '-h',
    key,
    ...options.flatMap((option) => ['-o', option]),
    ...flags,
  ];
}

export async function startSshd(host: LabHost, ...ports: number[]): Promise<void> {
  host.machine.background(await sshdCommand(host, '-D', ...ports.flatMap((port) => ['-p', `${port}`])));
  for (const port of ports) await listens(host, port);
}

export async function listens(host: LabHost, port: number): Promise<void> {
  await until(
    `port ${port} listens`,
    async () => (await host.run(['ss', '-Htln', `sport = :${port}`])) !== '',
  );
}

/** A login that returns each line. */
export class SshSession implements AsyncDisposable {
  readonly #host: LabHost;
  readonly #port: number;
  readonly #ssh: ChildProcess;
  #output = '';
  #lines = 0;

  private constructor(host: LabHost, port: number, ssh: ChildProcess) {
    [this.#host, this.#port, this.#ssh] = [host, port, ssh];
    ssh.stdout?.on('data', (chunk: Buffer) => (this.#output += chunk.toString()));
  }

  static async open(client: LabNamespace, host: LabHost, address: string, port = 22): Promise<SshSession> {
    const options = [
      'StrictHostKeyChecking=no',
      'UserKnownHostsFile=/dev/null',
      'IdentitiesOnly=yes',
      'IdentityAgent=none',
      'BatchMode=yes',
    ];
    const flags = [
      '-F',
      'none',
      '-i',
      keyOf(host),
      '-p',
      `${port}`,
      ...options.flatMap((option) => ['-o', option]),
    ];
    const ssh = client.background([join(PACKAGE, 'usr/bin/ssh'), ...flags, `admin@${address}`, 'cat']);
    const session = new SshSession(host, port, ssh);
    await session.answers();
    return session;
  }

  /** Resolves when a new line has come back. */
  async answers(): Promise<void> {
    const line = `line ${++this.#lines}\n`;
    this.#ssh.stdin?.write(line);
    await until('the SSH session answers', async () => this.#output.includes(line), 60_000);
  }

  /** Resolves when the host has no connection on the session's port. Its firewall must let the client's end pass. */
  async [Symbol.asyncDispose](): Promise<void> {
    const ended = this.#ssh.exitCode === null ? once(this.#ssh, 'exit') : undefined;
    this.#ssh.kill();
    await ended;
    const open = ['ss', '-Htn', 'state', 'established', `sport = :${this.#port}`];
    await until('the server has closed the session', async () => (await this.#host.run(open)) === '', 60_000);
  }
}
