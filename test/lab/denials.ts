/** Proves that a connection is denied by its drop event, so that a test need not wait for a timeout. */
import { EventEmitter, once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { api } from '../../base/core/index.ts';
import { agentSocketOf } from './api.ts';
import { LabHost } from './host.ts';
import { Client } from './sockets.ts';

const SILENCE_MS = 1500;
/** A reset or an ICMP error may come before the event. */
const EVENT_MS = 10_000;

/** Calls `onDrop` until the signal aborts. Resolves when the monitor runs, or the host has no agent. */
async function watch(
  host: LabHost,
  signal: AbortSignal,
  onDrop: (flow: Partial<api.Flow>) => void,
): Promise<void> {
  const outgoing = request({
    socketPath: agentSocketOf(host),
    path: '/v1/monitor?type=drop',
    signal,
    agent: false,
  });
  outgoing.on('error', () => {}).end();
  const [answer] = (await once(outgoing, 'response').catch(() => [])) as IncomingMessage[];
  if (answer === undefined) return;
  createInterface(answer)
    .on('error', () => {})
    .on('line', (line) => line.endsWith('}') && onDrop(JSON.parse(line) as Partial<api.Flow>));
}

/** Requests a page from a container. Returns "dropped", or what `Client.get` does. The drop may be on any host of the lab. */
async function tryPage(host: LabHost, from: string, address: string, port: number): Promise<string> {
  const place = { pid: (await host.inspect(from)).State.Pid };
  const done = new AbortController();
  const dropped = new EventEmitter();
  await Promise.all(
    [...LabHost.running].map((each) =>
      watch(each, done.signal, ({ protocol, source }) => dropped.emit(`${protocol} ${source?.port}`)),
    ),
  );
  using client = new Client(place, address, port);
  const { socket } = client;
  try {
    return await new Promise((resolve) => {
      dropped.once(`TCP ${socket.localPort}`, () => resolve('dropped'));
      void client.get('/').then((result) => {
        if (/^\d/.test(result)) resolve(result);
        else setTimeout(resolve, EVENT_MS, result).unref();
      });
    });
  } finally {
    done.abort();
  }
}

/** Returns whether weir drops a container's connection to this address and port. */
export async function isDropped(host: LabHost, from: string, address: string, port = 80): Promise<boolean> {
  return (await tryPage(host, from, address, port)) === 'dropped';
}

/** The same, but the status 403 counts too. */
export async function isDenied(host: LabHost, from: string, address: string, port = 80): Promise<boolean> {
  return /^(dropped|403)/.test(await tryPage(host, from, address, port));
}

/** Returns whether a handshake fails or gets no answer. For what has no event: netfilter's drops, or a closed port. */
export async function cannotConnect(
  host: LabHost,
  from: string,
  address: string,
  port = 80,
): Promise<boolean> {
  using client = new Client({ pid: (await host.inspect(from)).State.Pid }, address, port);
  await Promise.race([client.get('/'), sleep(SILENCE_MS)]);
  return client.socket.bytesRead === 0 && client.socket.remotePort === undefined;
}
