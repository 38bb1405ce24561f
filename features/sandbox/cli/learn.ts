/** Finds the entries that would have sufficed for the flows of a sandbox, for `weir run --learn`. */
import type { api } from '../../../base/core/index.ts';
import { findAllowance } from '../../../policy/advice/allowance.ts';
import { nameSelector } from '../../../policy/advice/peers.ts';
import { denialText, inert } from './denial-text.ts';
import { isToLocalhost } from './denial.ts';
import type { Report } from './report.ts';
// past the index: loading the index would delay `weir run`

/** With more paths than this for one site and method, the entry has the method alone. */
const MAX_PATHS = 10;
const MAX_ENTRIES = 2_000;
const DNS_PORT = 53;
const FOR_MUTATIONS = '# If the job changes something through GraphQL, remove the word query.';

export class Learner {
  /** The entries of connections, by their sockets, until the proxy reports a request on them. */
  readonly #connections = new Map<string, string>();
  /** By peer and method, or by a whole entry. Undefined stands for all paths. */
  readonly #entries = new Map<string, Set<string> | undefined>();

  add(flow: api.Flow): void {
    const { type, verdict, protocol, source, destination, request } = flow;
    const sockets = `${protocol} ${source.port} ${destination.ip} ${destination.port}`;
    if (type === 'l7') this.#connections.delete(sockets);
    if (verdict !== 'allowed' || destination.port === DNS_PORT || this.#entries.size >= MAX_ENTRIES) return;
    if (type === 'policy-verdict') this.#addConnection(sockets, flow);
    else if (request?.kind === 'http') this.#addRequest(flow, request);
    else if (request !== undefined) this.#addEntry(entryFor(flow));
  }

  #addConnection(sockets: string, flow: api.Flow): void {
    // on the ports of the web, a name without a request has only had a handshake, or no answer
    const entry = entryFor(flow)?.replace(/^([-\w.]+\.[a-z][-\w]*:(?:80|443))(\/tcp)?$/, '$1 GET|HEAD');
    if (entry !== undefined) this.#connections.set(sockets, entry);
    const [oldest] = this.#connections;
    if (oldest === undefined || this.#connections.size <= MAX_ENTRIES) return;
    this.#connections.delete(oldest[0]);
    this.#addEntry(oldest[1]);
  }

  #addEntry(entry: string | undefined): void {
    if (entry !== undefined) this.#entries.set(entry, undefined);
  }

  /** Reading is allowed on the whole site, because its paths change with every version. Writing gets exact paths. */
  #addRequest(flow: api.Flow, request: api.FlowHttp): void {
    const [peer, method] = entryFor({ ...flow, request: { ...request, path: '/' } })?.split(' ') ?? [];
    if (peer === undefined) return;
    if (method === 'GET' || method === 'HEAD') return this.#addEntry(`${peer} GET|HEAD`);
    const [key, path] = [`${peer} ${method}`, entryFor(flow)?.split(' ')[2]];
    const paths = this.#entries.has(key) ? this.#entries.get(key) : new Set<string>();
    const isExact = path !== undefined && paths !== undefined && paths.add(path).size <= MAX_PATHS;
    this.#entries.set(key, isExact ? paths : undefined);
  }

  /** Returns the file. */
  text({ denied, reason }: Report): string {
    const ofRequests = [...this.#entries].flatMap(([key, paths]) =>
      paths ? Array.from(paths, (path) => `${key} ${path}${isGraphql(key, path) ? ' query' : ''}`) : key,
    );
    // a connection without a request is a spare one, or has failed
    const peers = new Set(ofRequests.map((entry) => entry.replace(/ .*/, '')));
    const ofConnections = [...this.#connections.values()].filter(
      (entry) => !peers.has(entry.replace(/\/tcp$| .*/, '')),
    );
    const lines = [
      '# What a run with weir run --learn has used. Read it before you pass it to --rules.',
      ...(reason === undefined ? [] : [`# Incomplete: ${inert(reason)}`]),
      ...(ofRequests.some((entry) => entry.endsWith(' query')) ? [FOR_MUTATIONS] : []),
      ...[...new Set([...ofRequests, ...ofConnections])].toSorted(),
      ...denied.flatMap((denial) => [
        `# Denied: ${denialText(denial)}`,
        ...(denial.allow ? [`# ${inert(denial.allow)}`] : []),
      ]),
    ];
    return `${lines.join('\n')}\n`;
  }
}

/** Flows have no bodies. Most jobs only read, and the same entry without `query` would let them change everything. */
function isGraphql(key: string, path: string): boolean {
  return key.endsWith(' POST') && /\/graphql\/?$/.test(path);
}

function entryFor(flow: api.Flow): string | undefined {
  if (isToLocalhost(flow)) return `localhost:${flow.destination.port}`;
  return findAllowance(flow, 'egress', nameSelector).item;
}
