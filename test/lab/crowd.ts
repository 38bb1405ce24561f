/** Many connections that stay open, and their servers. An answer is the server's name and the client's address. */
import type { ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { start } from './containers.ts';
import type { LabHost } from './host.ts';
import type { LabNamespace } from './namespace.ts';
import { background } from './run.ts';

const PROGRAM = [process.execPath, fileURLToPath(new URL('crowd-main.js', import.meta.url))];
const PATIENCE_MS = 30_000;

class Peer implements Disposable {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(child: ChildProcess) {
    this.#child = child;
    child.stderr?.on('data', (text: Buffer) => process.stderr.write(text));
    this.#lines = createInterface({ input: child.stdout! })[Symbol.asyncIterator]();
  }

  protected async command(line: string): Promise<string[]> {
    this.#child.stdin?.write(`${line}\n`);
    return JSON.parse(String((await this.#lines.next()).value)) as string[];
  }

  [Symbol.dispose](): void {
    this.#child.kill();
  }
}

/** Returns the command line that runs the program in the network namespace of a container. */
async function inContainer(host: LabHost, name: string): Promise<string[]> {
  return ['nsenter', '-n', '-t', await host.docker('inspect', '-f', '{{.State.Pid}}', name), ...PROGRAM];
}

export class CrowdServer extends Peer {
  /** Starts a container on the network `shop` that answers on port 80. */
  static async start(host: LabHost, name: string, labels: string[]): Promise<CrowdServer> {
    await start(host, name, { network: 'shop', labels, command: ['sleep', '1d'] });
    const server = new CrowdServer(background([...(await inContainer(host, name)), 'server', name]));
    await server.holds(0);
    return server;
  }

  /** Waits for this number of requests for /held. */
  async holds(count: number): Promise<void> {
    await this.command(`await ${count}`);
  }

  /** Answers these requests. */
  async release(): Promise<void> {
    await this.command('release');
  }
}

export interface CrowdOptions {
  address: string;
  port?: number;
  count: number;
  protocol?: 'tcp' | 'udp';
}

function clientArguments({ address, port = 80, count, protocol = 'tcp' }: CrowdOptions): string[] {
  return ['client', address, `${port}`, `${count}`, protocol];
}

export class Crowd extends Peer {
  static on(machine: LabNamespace, options: CrowdOptions): Crowd {
    return new Crowd(machine.background([...PROGRAM, ...clientArguments(options)]));
  }

  static async inContainer(host: LabHost, name: string, options: CrowdOptions): Promise<Crowd> {
    return new Crowd(background([...(await inContainer(host, name)), ...clientArguments(options)]));
  }

  /** Sends a request on each connection. */
  async send(path: '/' | '/large' | '/held'): Promise<void> {
    await this.command(`send ${path}`);
  }

  /** Returns the answer on each connection, or an empty text if it has ended or stays silent. */
  collect(milliseconds = PATIENCE_MS): Promise<string[]> {
    return this.command(`collect ${milliseconds}`);
  }

  async ask(path: '/' | '/large' = '/', milliseconds?: number): Promise<string[]> {
    await this.send(path);
    return this.collect(milliseconds);
  }
}
