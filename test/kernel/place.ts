/** Runs `weir agent` as a process with a fake Docker API, in the network namespace of the test. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { socketRequest } from '../support/socket-request.ts';
import { createAgentFolder, removeAgentFolder } from './agent-folder.ts';
import { loadedBpffs } from './loaded-bpffs.ts';

const MAIN = fileURLToPath(new URL('../../bundle/agent.js', import.meta.url));

interface Surroundings {
  env?: NodeJS.ProcessEnv;
  /** Shell commands that run in the agent's mount and UTS namespaces. */
  change?: string;
  /** Command that starts the agent's command. */
  manager?: string[];
}

interface Ended {
  code: number | null;
  stderr: string;
}

/** Folders, a bpffs and a fake Docker API for an agent. By default the API accepts requests and never responds. */
export class Place implements AsyncDisposable {
  readonly bpffs = loadedBpffs();
  readonly folder = createAgentFolder();
  readonly #docker: Server;
  readonly #agents: ChildProcess[] = [];

  constructor(docker: Server = createServer()) {
    this.#docker = docker;
    this.#docker.listen(join(this.folder, 'docker.sock'));
  }

  /** Starts an agent. Resolves when it is ready or has exited, with a promise for its exit. */
  async start(
    options: Record<string, string> = {},
    { env, change, manager = [] }: Surroundings = {},
  ): Promise<{ agent: ChildProcess; ended: Promise<Ended>; isReady: boolean }> {
    const settings = {
      bpffs: this.bpffs.path,
      'state-dir': join(this.folder, 'state'),
      'run-dir': join(this.folder, 'run'),
      'plugin-socket': join(this.folder, 'plugin.sock'),
      'docker-socket': join(this.folder, 'docker.sock'),
      ...options,
    };
    const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
    const command = [...manager, process.execPath, MAIN, 'agent', ...flags];
    const changed = ['unshare', '--mount', '--uts', 'sh', '-ec', `${change}; exec "$@"`, 'sh', ...command];
    const [program = '', ...words] = change === undefined ? command : changed;
    const agent = spawn(program, words, {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, ...env },
    });
    this.#agents.push(agent);
    let stderr = '';
    agent.stderr.on('data', (bytes: Buffer) => (stderr += bytes.toString()));
    const ended = once(agent, 'close').then(([code]) => ({ code: code as number | null, stderr }));
    const ready = once(agent.stdout, 'data').then(() => true);
    return { agent, ended, isReady: await Promise.race([ready, ended.then(() => false)]) };
  }

  /** Returns the error message of a failed start. */
  async refusal(options: Record<string, string>): Promise<string> {
    const { ended, isReady } = await this.start(options);
    assert.equal(isReady, false);
    const { code, stderr } = await ended;
    assert.equal(code, 1);
    assert.match(stderr, /^weir agent: .+\n$/, 'one line');
    return stderr;
  }

  get api(): string {
    return join(this.folder, 'run', 'weir.sock');
  }

  get plugin(): string {
    return join(this.folder, 'plugin.sock');
  }

  /** Kills all running agents with SIGKILL. */
  async end(): Promise<void> {
    for (const agent of this.#agents)
      if (agent.exitCode === null && agent.kill('SIGKILL')) await once(agent, 'close');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
    this.#docker.close();
    this.bpffs[Symbol.dispose]();
    removeAgentFolder(this.folder);
  }
}

/** Returns the JSON response. The default method is GET, or POST if there is a body. */
export async function call<T>(socketPath: string, path: string, body?: object, method?: string): Promise<T> {
  return JSON.parse(await text(await socketRequest(socketPath, path, body, method))) as T;
}
