/**
 * Answers the HTTP health checks with which an external load balancer chooses the Kubernetes nodes that get its
 * traffic. kube-proxy normally does that, and weir replaces kube-proxy, so it answers in the same way. Port 10256
 * reports on the node as a whole. A Service's `healthCheckNodePort` reports whether this node has a ready backend of
 * that Service.
 */
import type { RequestListener, Server, ServerResponse } from 'node:http';
import { describeError, http, Listeners } from '../../../base/core/index.ts';
import type { Plan } from './plan.ts';

const NODE_HEALTH_PORT = 10_256;
const IDLE_MS = 10_000;
const MAX_CONNECTIONS = 64;

/** An HTTP server on a port that may be in use by another program. */
class ProbedPort {
  /** Called after `problem` has changed. */
  readonly onChange = new Listeners();
  /** Why the last `listen` has failed. */
  problem: string | undefined;
  readonly #port: number;
  readonly #server: Server;

  constructor(name: string, port: number, answer: RequestListener) {
    this.#port = port;
    const server = (this.#server = http.createServer(answer));
    server.maxConnections = MAX_CONNECTIONS;
    server.setTimeout(IDLE_MS);
    server.on('listening', () => this.#note(undefined));
    server.on('error', (error) => {
      if (!server.listening) this.#note(`${name} ${port}: ${describeError(error)}`);
    });
  }

  /** Does nothing if the port is open. */
  listen(): void {
    if (!this.#server.listening) this.#server.listen(this.#port);
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  #note(problem: string | undefined): void {
    if (this.problem === problem) return;
    this.problem = problem;
    this.onChange.emit();
  }
}

/** `/livez` reports whether the node serves Services, and `/healthz` also whether it should get new clients. */
export class NodeHealth extends ProbedPort {
  constructor(state: () => { healthy: boolean; nodeEligible: boolean }) {
    super('health port', NODE_HEALTH_PORT, ({ url = '' }, response) => {
      const { healthy, nodeEligible } = state();
      const [path] = url.split('?');
      // Services are applied as soon as they arrive, so the last update is always now
      const now = new Date().toISOString();
      const body = { lastUpdated: now, currentTime: now, healthy };
      if (path === '/healthz') sendProbe(response, healthy && nodeEligible, { ...body, nodeEligible });
      else if (path === '/livez') sendProbe(response, healthy, body);
      else response.writeHead(404).end('404 page not found\n');
    });
  }
}

interface Entry {
  health: NonNullable<Plan['health']>;
  port: ProbedPort;
}

/** Answers on `healthCheckNodePort`, so that a load balancer uses only nodes with a backend. */
export class HealthPorts {
  /** Called with the key of a Service after `problemOf` has changed. */
  readonly onChange = new Listeners<[key: string]>();
  readonly #entries = new Map<string, Entry>();

  /** Opens, changes or closes the port of a Service. Tries again if it could not be opened. */
  set(key: string, health: Plan['health']): void {
    const before = this.#entries.get(key);
    if (before !== undefined && before.health.port === health?.port) {
      before.health = health;
      return before.port.listen();
    }
    before?.port.close();
    if (health === undefined) this.#entries.delete(key);
    else this.#entries.set(key, this.#open(key, health));
  }

  problemOf(key: string): string | undefined {
    return this.#entries.get(key)?.port.problem;
  }

  close(): void {
    for (const key of this.#entries.keys()) this.set(key, undefined);
  }

  #open(key: string, health: Entry['health']): Entry {
    const [namespace, name] = key.split('/');
    const port = new ProbedPort('healthCheckNodePort', health.port, (_request, response) => {
      const { localEndpoints } = entry.health;
      response.setHeader('X-Load-Balancing-Endpoint-Weight', localEndpoints);
      sendProbe(response, localEndpoints > 0, {
        service: { namespace, name },
        localEndpoints,
        serviceProxyHealthy: true,
      });
    });
    const entry: Entry = { health, port };
    port.onChange.add(() => this.onChange.emit(key));
    port.listen();
    return entry;
  }
}

function sendProbe(response: ServerResponse, isOk: boolean, body: object): void {
  response.writeHead(isOk ? 200 : 503, {
    'Content-Type': 'application/json',
    'X-Content-Type-Options': 'nosniff',
  });
  response.end(JSON.stringify(body));
}
