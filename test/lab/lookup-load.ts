/** Lookups and connections in a container's network namespace, made by this process, so that thousands cost little. */
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { dial, inside, type Place } from './sockets.ts';

/** Clients wait as long as a slow machine needs. */
const PATIENCE_MS = 30_000;
const ONCE = { tries: 1, timeout: PATIENCE_MS, maxTimeout: PATIENCE_MS };
const LANES = 8;

/** Asks Docker's server once, and returns the first address. Rejects with a code such as ESERVFAIL. */
export async function lookUp(place: Place, name: string): Promise<string> {
  const resolver = new Resolver(ONCE);
  resolver.setServers(['127.0.0.11']);
  // The call opens the socket before it returns.
  const [address = ''] = await inside(place, () => resolver.resolve4(name));
  return address;
}

/** Opens a connection, and closes it. */
export async function touch(place: Place, address: string, port: number): Promise<void> {
  const socket = dial(place, address, port);
  const signal = AbortSignal.timeout(PATIENCE_MS);
  socket.resume().end('HEAD / HTTP/1.0\r\n\r\n');
  await once(socket, 'data', { signal }).finally(() => socket.destroy());
}

/** Looks each name up, and connects to its address. */
export async function visitNames(place: Place, names: readonly string[], port: number): Promise<void> {
  for (const name of names) await touch(place, await lookUp(place, name), port);
}

/** Looks up many different names, several at a time. */
export async function crawl(place: Place, count: number, domain: string): Promise<void> {
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < count) await lookUp(place, `page${next++}.${domain}`);
  };
  await Promise.all(Array.from({ length: LANES }, lane));
}
