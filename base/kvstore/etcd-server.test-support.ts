/** An etcd server for tests, behind a proxy that can interrupt its connections. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { listenAnywhere, reservePort } from '../core/port.test-support.ts';

const HOST = '127.0.0.1';
const START_MS = 60_000;
const LOG_CHARACTERS = 2000;
/** etcd syncs every write, which is slow on a busy disk. */
const MEMORY = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

/** etcd accepts connections at once, but answers only after its election. */
async function answers(port: number): Promise<boolean> {
  const request = get({ host: HOST, port, path: '/version', agent: false });
  try {
    await once(request, 'response', { signal: AbortSignal.timeout(START_MS) });
    return true;
  } catch {
    return false;
  } finally {
    request.on('error', () => {}).destroy();
  }
}

export class EtcdServer implements AsyncDisposable {
  readonly #folder = mkdtempSync(join(MEMORY, 'weir-etcd-'));
  readonly #proxy = createServer((client) => this.#forward(client));
  readonly #sockets = new Set<Socket>();
  readonly #ports: { client: number; peer: number };
  #process: ChildProcess | undefined;
  #isStalled = false;
  /** The proxy closes each connection after so many bytes from the server. */
  maxBytes = Infinity;
  /** Speed of the proxy. */
  bytesPerSecond = Infinity;
  /** The proxy delays each direction by half of this time. */
  roundTripMs = 0;
  /** Further flags of the server. */
  readonly #flags: Record<string, string>;
  /** URL of the proxy. */
  url = '';
  /** URL of the server itself. */
  readonly directUrl: string;

  private constructor(ports: { client: number; peer: number }, flags: Record<string, string>) {
    this.#flags = flags;
    this.#ports = ports;
    this.directUrl = `http://${HOST}:${ports.client}`;
  }

  static async start(flags: Record<string, string> = {}): Promise<EtcdServer> {
    const server = new EtcdServer({ client: await reservePort(), peer: await reservePort() }, flags);
    server.url = `http://${HOST}:${await listenAnywhere(server.#proxy, HOST)}`;
    await server.run();
    return server;
  }

  /** Starts the process, also after `kill`. */
  async run(): Promise<void> {
    const { client, peer } = this.#ports;
    const [clients, peers] = [`http://${HOST}:${client}`, `http://${HOST}:${peer}`];
    const flags = {
      'data-dir': this.#folder,
      'listen-client-urls': clients,
      'advertise-client-urls': clients,
      'listen-peer-urls': peers,
      'initial-advertise-peer-urls': peers,
      'initial-cluster': `default=${peers}`,
      'log-level': 'error',
      ...this.#flags,
    };
    const options = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value]);
    const etcd = spawn('etcd', options, { stdio: ['ignore', 'ignore', 'pipe'] });
    this.#process = etcd;
    let log = '';
    etcd.stderr.on('data', (chunk) => (log = `${log}${chunk}`.slice(-LOG_CHARACTERS)));
    for (const end = Date.now() + START_MS; !(await answers(client)); await sleep(20))
      if (etcd.exitCode !== null || Date.now() > end) throw new Error(`etcd does not start: ${log}`);
  }

  async kill(): Promise<void> {
    if (this.#process === undefined) return;
    const ended = once(this.#process, 'exit');
    this.#process.kill('SIGKILL');
    await ended;
    this.#process = undefined;
  }

  /** Starts the server again without its data. */
  async forget(): Promise<void> {
    await this.kill();
    for (const name of readdirSync(this.#folder)) rmSync(join(this.#folder, name), { recursive: true });
    await this.run();
  }

  /** Closes all connections. New ones work. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Stops forwarding in both directions until `resume`. */
  stall(): void {
    this.#isStalled = true;
    for (const socket of this.#sockets) socket.pause();
  }

  /** Lets new connections work after `stall`. The others never answer. */
  resumeNew(): void {
    this.#isStalled = false;
  }

  resume(): void {
    this.#isStalled = false;
    for (const socket of this.#sockets) socket.resume();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.cut();
    this.#proxy.close();
    await this.kill();
    rmSync(this.#folder, { recursive: true });
  }

  #forward(client: Socket): void {
    const server = connect(this.#ports.client, HOST);
    for (const [from, to] of [
      [client, server],
      [server, client],
    ] as const) {
      this.#sockets.add(from);
      from.on('error', () => {});
      from.on('data', (chunk) => {
        if (server.bytesRead > this.maxBytes) return void from.destroy();
        if (this.roundTripMs === 0) to.write(chunk);
        else setTimeout(() => to.write(chunk), this.roundTripMs / 2);
        if (this.bytesPerSecond === Infinity) return;
        from.pause();
        setTimeout(() => from.resume(), (1000 * chunk.length) / this.bytesPerSecond);
      });
      from.once('close', () => {
        this.#sockets.delete(from);
        to.destroy();
      });
      if (this.#isStalled) from.pause();
    }
  }
}
