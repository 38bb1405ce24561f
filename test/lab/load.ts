/** Runs load-client.ts in the network namespace of a container. */
import type { ChildProcess } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { LabHost } from './host.ts';
import type { Load } from './load-client.ts';
import { exitCode, until } from './run.ts';

const PROGRAM = fileURLToPath(new URL('load-client.js', import.meta.url));

export class LoadClient {
  /** Number of concurrent requests. */
  static readonly AT_ONCE = 4;
  readonly #process: ChildProcess;
  readonly #ended: Promise<number>;
  #text = '';

  private constructor(process: ChildProcess) {
    this.#process = process;
    this.#ended = exitCode(process);
    const keep = (chunk: Buffer): void => void (this.#text += chunk.toString());
    process.stdout?.on('data', keep);
    process.stderr?.on('data', keep);
  }

  /** Resolves when the held connections are open. */
  static async start(
    host: LabHost,
    container: string,
    to: [address: string, port: number, held: number],
  ): Promise<LoadClient> {
    const pid = await host.docker('inspect', '-f', '{{.State.Pid}}', container);
    const command = [process.execPath, PROGRAM, ...[...to, LoadClient.AT_ONCE].map(String)];
    const client = new LoadClient(host.machine.background(['nsenter', '-t', pid, '-n', ...command]));
    await until('the client is ready', async () => client.#text.startsWith('ready\n'));
    return client;
  }

  /** Stops the client when its requests have ended. */
  async finish(): Promise<Load> {
    this.#process.kill('SIGTERM');
    const code = await this.#ended;
    const [, result] = this.#text.split('\n');
    if (code !== 0 || result === undefined) throw new Error(`the client ended with ${code}: ${this.#text}`);
    return JSON.parse(result) as Load;
  }
}
