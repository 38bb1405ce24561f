/**
 * The label `weir.localhost`: the agent listens on these ports of a container's loopback device, and connects to the
 * same port of the host's. No other container can get there, and the server sees a client and a `Host` of its own
 * machine, on which local model and MCP servers insist.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import { type LabelKey, splitList, UserError } from '../../base/core/index.ts';
import { inNetworkNamespace, openServer } from '../../base/kernel/index.ts';
import type { Endpoints, Runtime } from '../../network/endpoint/index.ts';

export const LOCALHOST_KEY = 'weir.localhost' satisfies LabelKey;
/** @limit containers | ports of `weir.localhost` | The container does not start (POLICY_LABEL_INVALID). */
const MAX_PORTS = 16;
/** @limit containers | connections to one port of `weir.localhost` | Further ones are closed. */
const MAX_CONNECTIONS = 256;
const LOOPBACK = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 },
];

/** Throws UserError POLICY_LABEL_INVALID. */
export function parseLocalhostPorts(text: string): number[] {
  const items = [...new Set(splitList(text))];
  const wrong = items.find((item) => !/^[1-9]\d*$/.test(item) || Number(item) > 65_535);
  if (wrong === undefined && items.length <= MAX_PORTS) return items.map(Number);
  const problem =
    wrong === undefined ? `more than ${MAX_PORTS} ports` : `${JSON.stringify(wrong)} is not a port`;
  throw new UserError('POLICY_LABEL_INVALID', `label ${LOCALHOST_KEY}: ${problem}`, {
    hint: `write ${LOCALHOST_KEY}=11434, 8080`,
  });
}

interface Sources {
  endpoints: Pick<Endpoints, 'sandboxes'>;
  runtime: Pick<Runtime, 'namespaceOf'>;
  /** Whether the rules of a container allow all connections to a port of the host. */
  isAllowed: (containerId: string, port: number) => boolean;
  onRelayed: (containerId: string, clientPort: number, port: number) => void;
}

export class LocalhostRelays {
  readonly #parts: Sources;
  /** By network namespace and port. */
  readonly #relays = new Map<string, { server: Server; sockets: Set<Socket> }>();

  constructor(parts: Sources) {
    this.#parts = parts;
  }

  /** Opens and closes listeners. Returns whether a container has any. If one cannot be opened, it throws after the others. */
  update(): boolean {
    const wanted = new Map<string, () => void>();
    for (const [sandbox, container] of this.#parts.endpoints.sandboxes()) {
      const text = container?.labels[LOCALHOST_KEY];
      if (container === undefined || text === undefined) continue;
      for (const port of validPorts(text))
        wanted.set(`${sandbox} ${port}`, () => this.#open(sandbox, container.id, port));
    }
    for (const key of this.#relays.keys()) if (!wanted.has(key)) this.#close(key);
    const failures: unknown[] = [];
    for (const [key, open] of wanted) {
      try {
        if (!this.#relays.has(key)) open();
      } catch (error) {
        failures.push(error);
      }
    }
    if (failures.length > 0) throw failures[0];
    return wanted.size > 0;
  }

  close(): void {
    for (const key of this.#relays.keys()) this.#close(key);
  }

  #open(sandbox: string, containerId: string, port: number): void {
    const path = this.#parts.runtime.namespaceOf(sandbox);
    if (path === undefined) return;
    const fd = inNetworkNamespace(path, () => openServer('127.0.0.1', port, 'TCP'));
    const sockets = new Set<Socket>();
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
      if (!this.#parts.isAllowed(containerId, port))
        return void client.on('error', () => {}).resetAndDestroy();
      this.#parts.onRelayed(containerId, client.remotePort ?? 0, port);
      relay(client, port, sockets);
    });
    server.on('error', () => {}).listen({ fd }).maxConnections = MAX_CONNECTIONS;
    this.#relays.set(`${sandbox} ${port}`, { server, sockets });
  }

  #close(key: string): void {
    const { server, sockets = [] } = this.#relays.get(key) ?? {};
    server?.close();
    for (const socket of sockets) socket.destroy();
    this.#relays.delete(key);
  }
}

/** A container that started under an earlier version can have any value. */
function validPorts(text: string): number[] {
  try {
    return parseLocalhostPorts(text);
  } catch {
    return [];
  }
}

function relay(client: Socket, port: number, sockets: Set<Socket>): void {
  const server = connect({
    ...{ host: 'localhost', port, allowHalfOpen: true, noDelay: true, autoSelectFamily: true },
    lookup: (_name, _options, done) => done(null, LOOPBACK),
  });
  for (const [from, to] of [
    [client, server],
    [server, client],
  ] as const) {
    sockets.add(from);
    from
      .on('error', () => to.destroy())
      .on('close', () => sockets.delete(from))
      .pipe(to);
  }
}
