/**
 * Ports for tests that name a port before something binds it, such as a child process, or that need one which stays closed.
 * A port from `listen(0)` does not do: once it is closed, the kernel gives it to the next socket of any process. So the ports
 * here are below the range that the kernel chooses from, and test processes reserve them from each other.
 */
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer, type ListenOptions, type Server } from 'node:net';

const [FIRST, LAST] = [21_000, 29_000];

/** Resolves to a server that listens there, or to undefined if the address is in use. */
async function tryListen(address: ListenOptions): Promise<Server | undefined> {
  const server = createServer().listen(address);
  try {
    await once(server, 'listening');
    return server.unref();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return undefined;
    throw error;
  }
}

/** Resolves to a TCP port that is not in use, and that no other call returns while this process runs. */
export async function reservePort(): Promise<number> {
  for (;;) {
    const port = randomInt(FIRST, LAST);
    // Like a port, an abstract socket belongs to the network namespace, and ends with its process.
    if ((await tryListen({ path: `\0weir-test-port-${port}` })) === undefined) continue;
    const probe = await tryListen({ port });
    if (probe === undefined) continue;
    await once(probe.close(), 'close');
    return port;
  }
}

/** Returns the port on which a server listens. */
export function portOf(server: Server): number {
  return (server.address() as AddressInfo).port;
}

/** Lets a server listen on a free port, and returns that port. */
export async function listenAnywhere(server: Server, host = '127.0.0.1'): Promise<number> {
  await once(server.listen(0, host), 'listening');
  return portOf(server);
}
