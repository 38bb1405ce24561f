/**
 * Lets a container reach a server that listens only on the host's loopback device, such as a local model server on port
 * 11434. The user lists such ports in the Docker label `weir.localhost`, or writes `weir run --allow localhost:11434`.
 *
 * The agent listens on each of these ports at 127.0.0.1 inside the container's network namespace (called `sandbox`
 * here, as in Docker), and relays each connection to the same port of the host's loopback device. No other container
 * can reach these listeners. The server sees a local client and a local `Host` header, which local model servers and
 * MCP servers require. If the port has HTTP rules, the connection passes weir's proxy on the way
 * (features/l7/loopback.ts).
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import {
  type LabelKey,
  type Listeners,
  splitList,
  type Subsystem,
  type Supervisor,
  type Task,
  UserError,
} from '../../base/core/index.ts';
import { inNetworkNamespace, openServer } from '../../base/kernel/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints, Runtime } from '../../network/endpoint/index.ts';
import type { LoopbackProxy } from '../l7/index.ts';

export const LOCALHOST_KEY = 'weir.localhost' satisfies LabelKey;
/**
 * @limit containers | ports in the label `weir.localhost`, which lets a container reach ports on the host's loopback
 * address | The container does not start (POLICY_LABEL_INVALID).
 */
const MAX_PORTS = 16;
/**
 * @limit containers | open connections from one container to one port of its label `weir.localhost` | Further
 * connections are closed at once.
 */
const MAX_CONNECTIONS = 256;
/** The limit of a port's sockets, of which a connection through the proxy has four. With HTTP/2, it could have more. */
const MAX_SOCKETS = 4 * MAX_CONNECTIONS;
/** The time between updates while a container has listeners. */
const REVIEW_MS = 1_000;
const LOOPBACK = [
  { address: '127.0.0.1', family: 4 },
  { address: '::1', family: 6 },
];
/**
 * The time for 127.0.0.1 before ::1 is tried. It is longer than Linux tries to connect, so that only an error ends the
 * attempt. With Node's default, a busy agent would give up a connection that the server has already accepted.
 */
const ATTEMPT_MS = 180_000;

/** Parses the value of the label into ports. Throws UserError POLICY_LABEL_INVALID. */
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

/** Whether the trace of a connection to the host lets it pass without the proxy, which a relay would bypass. */
export function mayRelay({
  verdict,
  requestRules = [],
}: {
  verdict: string;
  requestRules?: unknown[];
}): boolean {
  return verdict !== 'denied' && verdict !== 'redirected' && requestRules.length === 0;
}

/** The way of a connection: straight to the server, or through this slot of the proxy, as a client with this address. */
export type Route = 'direct' | { slot: number; address: string };

interface Relay {
  server: Server;
  /** Each open socket, with the route of its connection as JSON. */
  sockets: Map<Socket, string>;
  findRoute: () => Route | undefined;
}

interface Sources {
  endpoints: Pick<Endpoints, 'sandboxes'>;
  runtime: Pick<Runtime, 'namespaceOf'>;
  /** Returns the route that the rules of a container give its connections to a port of the host; undefined to refuse them. */
  findRoute: (containerId: string, port: number) => Route | undefined;
  loopbackProxy: Pick<LoopbackProxy, 'connect'> | undefined;
  /** Called for each direct connection. The proxy reports the requests of the others. */
  onRelayed: (containerId: string, clientPort: number, port: number) => void;
  /** Called for each connection without a route. */
  onRefused?: (containerId: string, clientPort: number, port: number) => void;
}

export class LocalhostRelays {
  readonly #parts: Sources;
  /** The listeners and their connections, by network namespace and port. */
  readonly #relays = new Map<string, Relay>();

  constructor(parts: Sources) {
    this.#parts = parts;
  }

  /**
   * Opens and closes listeners. Returns whether any container needs one. If one cannot be opened, it handles the
   * others, then throws.
   */
  update(): boolean {
    const wanted = new Map<string, () => void>();
    for (const [sandbox, container] of this.#parts.endpoints.sandboxes(LOCALHOST_KEY)) {
      const text = container?.labels[LOCALHOST_KEY];
      if (container === undefined || text === undefined) continue;
      for (const port of validPorts(text))
        wanted.set(`${sandbox} ${port}`, () => this.#open(sandbox, container.id, port));
    }
    for (const key of this.#relays.keys()) if (!wanted.has(key)) this.#close(key);
    this.#endOutdated();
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

  /** Ends the connections that the rules now deny or give another route. The datapath cannot, because it does not see them. */
  #endOutdated(): void {
    for (const { sockets, findRoute } of this.#relays.values()) {
      const current = sockets.size > 0 ? JSON.stringify(findRoute()) : undefined;
      for (const [socket, route] of sockets) if (route !== current) socket.destroy();
    }
  }

  #open(sandbox: string, containerId: string, port: number): void {
    const path = this.#parts.runtime.namespaceOf(sandbox);
    if (path === undefined) return;
    const fd = inNetworkNamespace(path, () => openServer('127.0.0.1', port, 'TCP'));
    const sockets: Relay['sockets'] = new Map();
    const findRoute = (): Route | undefined => this.#parts.findRoute(containerId, port);
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
      const route = findRoute();
      if (route === undefined) this.#parts.onRefused?.(containerId, client.remotePort ?? 0, port);
      const join = (one: Socket, other: Socket): void => relay(one, other, sockets, JSON.stringify(route));
      const onAllowed = (socket: Socket): void =>
        sockets.size < MAX_SOCKETS ? join(socket, connectToHost(port)) : void socket.destroy();
      const next =
        route && this.#connect(route, { containerId, from: client.remotePort ?? 0, port }, onAllowed);
      if (next === undefined) client.on('error', () => {}).resetAndDestroy();
      else join(client, next);
    });
    server.on('error', () => {}).listen({ fd }).maxConnections = MAX_CONNECTIONS;
    this.#relays.set(`${sandbox} ${port}`, { server, sockets, findRoute });
  }

  /** Returns the socket that gets a client's bytes, or undefined if the route needs a proxy that is not there. */
  #connect(
    route: Route,
    { containerId, from, port }: { containerId: string; from: number; port: number },
    onAllowed: (socket: Socket) => void,
  ): Socket | undefined {
    if (route === 'direct') {
      this.#parts.onRelayed(containerId, from, port);
      return connectToHost(port);
    }
    try {
      const client = { address: route.address, port: from };
      return this.#parts.loopbackProxy?.connect({ slot: route.slot, client, port, onAllowed });
    } catch {
      return undefined;
    }
  }

  #close(key: string): void {
    const { server, sockets } = this.#relays.get(key) ?? {};
    server?.close();
    for (const socket of sockets?.keys() ?? []) socket.destroy();
    this.#relays.delete(key);
  }
}

export interface RelayEvents {
  datapath: Pick<Datapath, 'enforcement' | 'onActivated' | 'onLinkChange'>;
  onStarting: Listeners;
  supervisor: Pick<Supervisor, 'start'>;
}

/** Updates the listeners as containers start and end. A change of links causes an update only if there are listeners. */
export function followContainers(
  relays: Pick<LocalhostRelays, 'update' | 'close'>,
  { datapath, onStarting, supervisor }: RelayEvents,
): Required<Pick<Subsystem, 'serve' | 'close'>> {
  let task: Task | undefined;
  let hasRelays = true;
  datapath.enforcement.onApplied.add(() => task?.wake());
  datapath.onActivated.add(async () => task?.wake());
  datapath.onLinkChange.add(() => hasRelays && task?.wake());
  // Open the listeners before the start, because the first program of a container may connect at once.
  onStarting.add(() => {
    try {
      relays.update();
    } catch {
      // The task retries, and reports the error.
    }
    task?.wake();
  });
  const run = (): number | undefined => {
    hasRelays = true; // This stays true if the update throws.
    hasRelays = relays.update();
    return hasRelays ? REVIEW_MS : undefined;
  };
  const name = 'listen on the ports of weir.localhost';
  return {
    serve: () => void (task = supervisor.start({ name, run, maxRetryMs: REVIEW_MS })),
    close: async () => {
      await task?.stop();
      relays.close();
    },
  };
}

/**
 * Returns the ports of the label, or none if it is invalid. A container that started under an earlier version can have
 * any value.
 */
function validPorts(text: string): number[] {
  try {
    return parseLocalhostPorts(text);
  } catch {
    return [];
  }
}

/** Connects to a port on the host's loopback device, by IPv4 or IPv6. */
function connectToHost(port: number): Socket {
  return connect({
    ...{ host: 'localhost', port, allowHalfOpen: true, noDelay: true, autoSelectFamily: true },
    autoSelectFamilyAttemptTimeout: ATTEMPT_MS,
    lookup: (_name, _options, done) => done(null, LOOPBACK),
  });
}

/** Copies the bytes of two sockets to each other. Both are in `sockets` while open. */
function relay(client: Socket, server: Socket, sockets: Relay['sockets'], route: string): void {
  for (const [from, to] of [
    [client, server],
    [server, client],
  ] as const) {
    sockets.set(from, route);
    from
      .on('error', () => to.destroy())
      .on('close', () => sockets.delete(from))
      .pipe(to);
  }
}
