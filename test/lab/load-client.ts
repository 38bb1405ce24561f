/**
 * A program that puts load on a service of `talk serve`, in the network namespace of a container:
 *   load-client ADDRESS PORT HELD AT_ONCE
 * It opens HELD connections and keeps them busy. Then it prints "ready", and opens a new connection for each request,
 * AT_ONCE at a time, until SIGTERM. At its end it prints a `Load`.
 */
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

const PAUSE_MS = 10;
const HELD_PAUSE_MS = 20;
/** Time after which a client retries a refused connection. */
const RETRY_MS = 2_000;
const TIMEOUT_MS = 10_000;

export interface Load {
  /** Answered requests by the letter of the backend. */
  answered: Record<string, number>;
  /** Refused connections, each of which is tried once more. */
  refused: number;
  /** Time of the last refused connection in ms since 1970. */
  lastRefused: number;
  /** Time at which the last refused attempt, a first or a second one, began. */
  lastRefusedStart: number;
  /** Errors of requests whose second attempt failed too. */
  failed: string[];
  /** Errors of requests after their connection was established. */
  broken: string[];
  /** Number of held connections that are open, by backend. */
  open: Record<string, number>;
  /** Number of held connections that have ended, by backend. */
  ended: Record<string, number>;
}

const load: Load = {
  answered: {},
  refused: 0,
  lastRefused: 0,
  lastRefusedStart: 0,
  failed: [],
  broken: [],
  open: {},
  ended: {},
};
const [host = '', port = '', held = '', atOnce = ''] = process.argv.slice(2);
const stop = new AbortController();

function count(counts: Record<string, number>, letter: string, change = 1): void {
  counts[letter] = (counts[letter] ?? 0) + change;
}

function opened(): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const began = Date.now();
    const refuse = (error: Error): void => {
      load.lastRefusedStart = Math.max(load.lastRefusedStart, began);
      reject(error);
    };
    const socket = connect({ host, port: Number(port), noDelay: true });
    socket.setTimeout(TIMEOUT_MS, () => socket.destroy(new Error('timeout')));
    socket
      .once('error', refuse)
      .once('connect', () => resolve(socket.off('error', refuse).once('error', reject)));
  });
}

async function openedWithRetry(): Promise<Socket> {
  try {
    return await opened();
  } catch {
    load.refused++;
    load.lastRefused = Date.now();
    await sleep(RETRY_MS);
    return opened();
  }
}

/** Returns the letter that the backend sends first. */
function letterOf(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    socket.once('data', (data) => resolve(String(data)));
    socket.once('error', reject).once('close', () => reject(new Error('closed without an answer')));
  });
}

async function request(): Promise<void> {
  try {
    const socket = await openedWithRetry();
    await letterOf(socket).then(
      (letter) => count(load.answered, letter),
      (error: unknown) => load.broken.push(String(error)),
    );
    socket.destroy();
  } catch (error) {
    load.failed.push(String(error));
  }
}

/** Opens a connection and exchanges data on it until it ends. */
async function hold(): Promise<void> {
  const socket = await opened();
  const letter = await letterOf(socket);
  count(load.open, letter);
  socket.on('data', () => setTimeout(() => socket.write('x'), HELD_PAUSE_MS));
  socket.on('close', () => {
    count(load.open, letter, -1);
    count(load.ended, letter);
  });
  socket.write('x');
}

async function requestRepeatedly(): Promise<void> {
  while (!stop.signal.aborted) {
    await request();
    await sleep(PAUSE_MS);
  }
}

process.once('SIGTERM', () => stop.abort());
for (let index = 0; index < Number(held); index++) await hold();
process.stdout.write('ready\n');
await Promise.all(Array.from({ length: Number(atOnce) }, requestRepeatedly));
process.stdout.write(JSON.stringify(load), () => process.exit());
