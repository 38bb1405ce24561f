/**
 * Lets the agent control weir's Kafka proxy, the separate process that enforces rules on Kafka topics (kafka-proxy.ts).
 * It implements `Engine`, the interface that the agent has to each of its L7 proxies (../engine.ts).
 *
 * `apply` gets the rules as slots. It writes them to a file, starts the process if necessary, and tells it over a Unix
 * socket to read the file again. The same socket brings back a record of each request (control.ts).
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { join, relative } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { HostError, KeyedLock, Listeners } from '../../../base/core/index.ts';
import type { Engine, EngineOptions, RequestRecord, Slot } from '../engine.ts';
import {
  hangs,
  folderWithPackages,
  NODE,
  NODE_FLAGS,
  ProxyProcess,
  SHARED,
} from '../../../base/process/index.ts';
import { controlSocket, RULES_FILE } from './control.ts';
import type { FromProxy, ToProxy } from './control.ts';

const NAME = 'the Kafka proxy';

/** Returns the engine for slots of kind `kafka`. It starts no process before `apply`. */
export function openKafka(options: EngineOptions): Engine {
  return new KafkaEngine(options);
}

class KafkaEngine implements Engine {
  readonly onRequest = new Listeners<[record: RequestRecord]>();
  readonly onLost = new Listeners<[count: number]>();
  readonly #options: EngineOptions;
  #process: ProxyProcess | undefined;
  #control: Socket | undefined;
  /** The ID of the process at the other end of `#control`. */
  #controlPid: number | undefined;
  /** Allows one reload at a time, because a reply does not say which request it belongs to. */
  readonly #lock = new KeyedLock();

  constructor(options: EngineOptions) {
    this.#options = options;
  }

  get process(): ProxyProcess | undefined {
    return this.#process;
  }

  get problem(): string | undefined {
    return this.#process?.problem;
  }

  async apply(slots: readonly Slot[]): Promise<void> {
    const process = this.#ensureProcess();
    process.write(RULES_FILE, JSON.stringify(slots));
    await process.start();
    const reloaded = this.#reload(process.pid!);
    // The reload has no timeout: `hangs` waits for as long as the process makes progress.
    const isLoaded =
      !(await hangs(process.pid!, () => reloaded)) &&
      (await reloaded.then(
        () => true,
        () => false,
      ));
    if (isLoaded) return;
    await process.stop(0); // The process has just ended, or hangs with the old rules.
    await process.start();
  }

  /** The proxy sends the records that it still has before it confirms a reload. */
  async catchUp(): Promise<void> {
    if (this.#process?.isReady === true) await this.#reload(this.#process.pid!);
  }

  async stop(): Promise<void> {
    await this.#ensureProcess().stop();
    this.#control?.destroy();
  }

  async close(): Promise<void> {
    await this.#process?.close();
    this.#control?.destroy();
  }

  /** Returns the object that manages the process, and creates it at the first call. It does not start the process. */
  #ensureProcess(): ProxyProcess {
    if (this.#process !== undefined) return this.#process;
    const script = fileURLToPath(new URL('./kafka-proxy.js', import.meta.url));
    const shared = folderWithPackages(script);
    return (this.#process = new ProxyProcess({
      ...this.#options,
      name: NAME,
      shared,
      command: [...NODE, ...NODE_FLAGS, join(SHARED, relative(shared, script))],
      version: createHash('sha256').update(readFileSync(script)).digest('hex'),
      socketOf: controlSocket,
      stopSignal: 'SIGTERM',
      probe: (pid) => this.#reload(pid),
      isReady: (pid) => this.#reload(pid).then(() => true),
    }));
  }

  /** Resolves when the proxy has read the rules again. Rejects if it ends before. */
  #reload(pid: number): Promise<void> {
    if (pid !== this.#controlPid) this.#control?.destroy();
    return this.#lock.run('', async () => {
      const control =
        this.#control?.writable && pid === this.#controlPid ? this.#control : await this.#connect(pid);
      control.write(`${JSON.stringify({ reload: true } satisfies ToProxy)}\n`);
      const [error] = (await once(control, 'reloaded')) as [string?];
      if (error !== undefined) throw new HostError('PROXY_FAILED', `change the rules of ${NAME}: ${error}`);
    });
  }

  async #connect(pid: number): Promise<Socket> {
    this.#control?.destroy();
    this.#controlPid = pid;
    const folder = openSync(this.#ensureProcess().path(''), 'r'); // The whole path may be too long for a socket.
    const control = (this.#control = connect(`/proc/self/fd/${folder}/${controlSocket(pid)}`));
    control.on('error', () => undefined).on('close', () => control.emit('reloaded', 'it does not respond'));
    await once(control, 'connect').finally(() => closeSync(folder));
    createInterface({ input: control })
      .on('line', (line) => this.#receive(control, line))
      .on('error', () => undefined);
    return control;
  }

  #receive(control: Socket, line: string): void {
    const message = parse(line);
    if (message === undefined) return;
    if ('reloaded' in message) return void control.emit('reloaded', message.error);
    if (message.lost > 0) this.onLost.emit(message.lost);
    for (const record of message.records) this.onRequest.emit(record);
  }
}

/** Parses a line from the proxy. Returns undefined if it is incomplete, as the last line of a killed proxy can be. */
function parse(line: string): FromProxy | undefined {
  try {
    return JSON.parse(line) as FromProxy;
  } catch {
    return undefined;
  }
}
