/**
 * Receives the calls that container runtimes make to weir's plugin. The plugin is a small program, the "relay"
 * (../relay.c), which passes each call to the agent on a Unix socket. While the agent is not running, the relay saves
 * each removal of an interface as a file in a spool folder instead. The agent completes those before it answers any new
 * call.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import {
  type Comparison,
  describeError,
  keepListening,
  KeyedLock,
  type Log,
} from '../../../base/core/index.ts';
import { peerCredentials } from '../../../base/kernel/index.ts';
import { type Answer, type Call, decodeCall, encodeAnswer } from './call.ts';

/** The names of the socket and of the spool folder in --run-dir. relay.c has the same names. */
export const RELAY_FILES = { socket: 'cni.sock', spool: 'cni-calls' } as const;
/** @limit containers | bytes that a CNI runtime or Podman passes to weir's plugin in one call | The call fails. */
const MAX_CALL_BYTES = 1_048_576;

export interface RelaySocketOptions {
  runDir: string;
  /** Answers a call, and never rejects. `obstacle` is the error of a spooled call that could not be completed. */
  handle: (call: Call, obstacle?: unknown) => Promise<Answer>;
  log: Log;
}

export class RelaySocket {
  readonly #options: RelaySocketOptions;
  readonly #server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();
  readonly #running = new Set<Promise<void>>();
  readonly #draining = new KeyedLock();

  constructor(options: RelaySocketOptions) {
    this.#options = options;
  }

  listen(): Promise<Comparison> {
    return keepListening(this.#server, join(this.#options.runDir, RELAY_FILES.socket));
  }

  /** Stops listening, and waits for the running calls. The relay repeats the others. */
  async close(): Promise<void> {
    this.#server.close();
    await Promise.all(this.#running);
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Handles the calls in the spool folder. Rejects if one of them has to be repeated. */
  drain(): Promise<void> {
    const folder = join(this.#options.runDir, RELAY_FILES.spool);
    return this.#draining.run('', async () => {
      // a name with a dot in front is still being written
      const names = existsSync(folder) ? readdirSync(folder).filter((name) => !name.startsWith('.')) : [];
      for (const file of names.map((name) => join(folder, name))) {
        const { isTemporary, output } = await this.#options.handle(decodeCall(readFileSync(file)));
        if (isTemporary === true) throw new Error(`an earlier removal has failed: ${JSON.stringify(output)}`);
        rmSync(file);
      }
    });
  }

  #accept(socket: Socket): void {
    const chunks: Buffer[] = [];
    this.#sockets.add(socket);
    socket
      .on('error', () => {})
      .on('close', () => this.#sockets.delete(socket))
      .on('data', (chunk: Buffer) =>
        socket.bytesRead > MAX_CALL_BYTES ? socket.destroy() : chunks.push(chunk),
      )
      .on('end', () => {
        if (chunks.length === 0 || !this.#server.listening) return void socket.destroy();
        const running = this.#answer(Buffer.concat(chunks), socket).finally(() =>
          this.#running.delete(running),
        );
        this.#running.add(running);
      });
  }

  /** Answers a call after draining the spool folder. A removal there is older than this call, and must not undo it later. */
  async #answer(bytes: Buffer, socket: Socket): Promise<void> {
    const { handle, log } = this.#options;
    const obstacle = await this.drain().catch((error: unknown) => {
      log.warn('cannot remove an unused endpoint yet', { reason: describeError(error) });
      return error;
    });
    const call = { ...decodeCall(bytes), pid: peerCredentials(socket)?.pid };
    socket.end(encodeAnswer(await handle(call, obstacle)));
  }
}
