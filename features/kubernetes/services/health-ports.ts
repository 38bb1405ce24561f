/** Answers on `healthCheckNodePort` as kube-proxy does, so that a load balancer uses only nodes with a backend. */
import type { Server, ServerResponse } from 'node:http';
import { describeError, http, Listeners } from '../../../base/core/index.ts';
import type { Plan } from './plan.ts';

const IDLE_MS = 10_000;
const MAX_CONNECTIONS = 64;

interface Entry {
  health: NonNullable<Plan['health']>;
  server: Server;
  problem?: string;
}

export class HealthPorts {
  /** Called with the key of a Service after `problemOf` has changed. */
  readonly onChange = new Listeners<[key: string]>();
  readonly #entries = new Map<string, Entry>();

  /** Opens, changes or closes the port of a Service. Tries again if it could not be opened. */
  set(key: string, health: Plan['health']): void {
    const before = this.#entries.get(key);
    if (before !== undefined && before.health.port === health?.port) {
      before.health = health;
      if (before.problem !== undefined) before.server.listen(health.port);
      return;
    }
    before?.server.close().closeAllConnections();
    if (health === undefined) this.#entries.delete(key);
    else this.#entries.set(key, this.#open(key, health));
  }

  problemOf(key: string): string | undefined {
    return this.#entries.get(key)?.problem;
  }

  list(): { key: string; port: number }[] {
    return [...this.#entries].flatMap(([key, { health, server }]) =>
      server.listening ? { key, port: health.port } : [],
    );
  }

  close(): void {
    for (const key of this.#entries.keys()) this.set(key, undefined);
  }

  #open(key: string, health: Entry['health']): Entry {
    const server = http.createServer((_request, response) =>
      answer(response, key, entry.health.localEndpoints),
    );
    const entry: Entry = { health, server };
    server.maxConnections = MAX_CONNECTIONS;
    server.setTimeout(IDLE_MS);
    server.on('listening', () => this.#note(key, entry, undefined));
    server.on('error', (error) => {
      if (!server.listening)
        this.#note(key, entry, `healthCheckNodePort ${health.port}: ${describeError(error)}`);
    });
    server.listen(health.port);
    return entry;
  }

  #note(key: string, entry: Entry, problem: string | undefined): void {
    if (entry.problem === problem) return;
    if (problem === undefined) delete entry.problem;
    else entry.problem = problem;
    this.onChange.emit(key);
  }
}

function answer(response: ServerResponse, key: string, localEndpoints: number): void {
  const [namespace, name] = key.split('/');
  response.writeHead(localEndpoints > 0 ? 200 : 503, {
    'Content-Type': 'application/json',
    'X-Content-Type-Options': 'nosniff',
    'X-Load-Balancing-Endpoint-Weight': localEndpoints,
  });
  response.end(JSON.stringify({ service: { namespace, name }, localEndpoints, serviceProxyHealthy: true }));
}
