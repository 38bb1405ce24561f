/**
 * Writes the rules file of `weir run --learn FILE`. The user runs a job once with all public servers allowed, and gets
 * the egress entries that would have sufficed, to pass to `--rules` from then on. `Learner.add` takes each "flow" of
 * the container, the record of a connection or request, and `Learner.text` returns the file.
 *
 * Exact entries would break the next run, because download paths change with every version, but wide entries would
 * allow too much. So:
 * - Reading (GET and HEAD) is allowed for a whole server: any number of downloads from pypi.org become `pypi.org:443
 *   GET|HEAD`.
 * - Writing is allowed only for the paths and "operations" that were used: an upload becomes `api.example.com:443 POST
 *   /upload`. An operation is what the body of a request does, such as a git push to a branch or a GraphQL mutation.
 * - A server to whose requests weir's proxy adds a secret, such as an API key, gets exact paths for all methods.
 * - An entry that would allow every push or mutation is written only as a comment.
 *
 * The "peer" of an entry is its first word, such as `pypi.org:443`.
 */
import type { api } from '../../../base/core/index.ts';
import { findAllowance } from '../../../policy/advice/allowance.ts';
import { nameSelector } from '../../../policy/advice/peers.ts';
import { allowingWords, type Operations } from '../../../policy/requests/operations.ts';
// past the index: loading it would delay each command
import { selectsName } from '../../../policy/resolve/dns-name.ts';
import { denialText, inert } from './denial-text.ts';
import { isOtherProtocol, isToLocalhost } from './denial.ts';
import type { Report } from './report.ts';
// past the index: loading the index would delay `weir run`

/** With more paths than this for one server and method, the entry has only the method. */
const MAX_PATHS = 10;
/**
 * The limit of paths for a server that gets a secret. No entry there may allow more than was used, so further paths are
 * left out.
 */
const MAX_SECRET_PATHS = 50;
/** The most operations that one entry lists. */
const MAX_OPERATIONS = 25;
const MAX_ENTRIES = 2_000;
const DNS_PORT = 53;
const UNREAD = 'a body could not be read, as when it is larger than 60 KiB';
/** An entry for one of these paths without operations would allow every push or every mutation. */
const GENERAL_PATH = /\/(graphql\/?|git-receive-pack)$/;

export class Learner {
  /** The entry for each connection, by its sockets. It is removed when the proxy reports a request on that connection. */
  readonly #connections = new Map<string, string>();
  /**
   * The paths that were used, by a key such as `api.example.com:443 POST`. If the value is undefined, the key alone is
   * the entry.
   */
  readonly #entries = new Map<string, Set<string> | undefined>();
  /**
   * The operations of the requests whose body the proxy has read. The key is the kind of body, a space, and the entry
   * without operations.
   */
  readonly #bodies = new Map<string, Operations>();
  /** The entries that would be too general, with the reason why their operations are not known. */
  readonly #unread = new Map<string, string>();
  /** The peers and methods with more than `MAX_SECRET_PATHS`, or with a path that no exact entry can have. */
  readonly #partial = new Set<string>();
  readonly #secretNames: readonly string[];

  /** `secretNames` are the patterns of the DNS names that get a secret. */
  constructor(secretNames: readonly string[] = []) {
    this.#secretNames = secretNames;
  }

  /**
   * Records one flow of the sandbox. Only allowed flows count, and DNS does not, because a name's entry allows its query.
   */
  add(flow: api.Flow): void {
    const { type, verdict, protocol, source, destination, request } = flow;
    const sockets = `${protocol} ${source.port} ${destination.ip} ${destination.port}`;
    if (verdict === 'allowed' && isOtherProtocol(flow)) return; // The flow of its connection already has the entry.
    if (type === 'l7') this.#connections.delete(sockets);
    if (verdict !== 'allowed' || destination.port === DNS_PORT || this.#size >= MAX_ENTRIES) return;
    if (type === 'policy-verdict') this.#addConnection(sockets, flow);
    else if (request?.kind === 'http') this.#addRequest(flow, request);
    else if (request !== undefined) this.#addEntry(entryFor(flow));
  }

  get #size(): number {
    return this.#entries.size + this.#bodies.size + this.#unread.size;
  }

  #getsSecret(entry: string): boolean {
    return this.#secretNames.some((pattern) => selectsName(pattern, entry.replace(/:.*/, '')));
  }

  #addConnection(sockets: string, flow: api.Flow): void {
    // On ports 80 and 443, a connection to a name without a request had only a handshake, or no answer. Reading suffices
    // for it.
    const entry = entryFor(flow)?.replace(/^([-\w.]+\.[a-z][-\w]*:(?:80|443))(\/tcp)?$/, '$1 GET|HEAD');
    if (entry !== undefined && !(entry.endsWith(' GET|HEAD') && this.#getsSecret(entry)))
      this.#connections.set(sockets, entry);
    const [oldest] = this.#connections;
    if (oldest === undefined || this.#connections.size <= MAX_ENTRIES) return;
    this.#connections.delete(oldest[0]);
    this.#addEntry(oldest[1]);
  }

  #addEntry(entry: string | undefined): void {
    if (entry !== undefined) this.#entries.set(entry, undefined);
  }

  /**
   * Records an HTTP request: with its operations if the proxy has read its body, as a comment if it needs operations
   * but has none, and else by method and path.
   */
  #addRequest(flow: api.Flow, { bodyKind, operations = [], bodyProblem, ...request }: api.FlowHttp): void {
    const exact = entryFor({ ...flow, request });
    if (exact !== undefined && bodyKind !== undefined)
      return this.#addBody(exact, { kind: bodyKind, operations });
    if (exact !== undefined && request.method === 'POST' && GENERAL_PATH.test(exact))
      return void this.#unread.set(exact, bodyProblem ?? UNREAD);
    this.#addMethodAndPath(flow, request, exact);
  }

  /**
   * Adds a request. Reading is allowed on the whole server, because its paths change with every version. Writing gets
   * exact paths.
   */
  #addMethodAndPath(flow: api.Flow, request: api.FlowHttp, exact: string | undefined): void {
    const [peer, method] = entryFor({ ...flow, request: { ...request, path: '/' } })?.split(' ') ?? [];
    if (peer === undefined) return;
    const [key, path] = [`${peer} ${method}`, exact?.split(' ')[2]];
    if (this.#getsSecret(peer)) return this.#addExactly(key, path);
    if (method === 'GET' || method === 'HEAD') return this.#addEntry(`${peer} GET|HEAD`);
    const paths = this.#entries.has(key) ? this.#entries.get(key) : new Set<string>();
    const isExact = path !== undefined && paths !== undefined && paths.add(path).size <= MAX_PATHS;
    this.#entries.set(key, isExact ? paths : undefined);
  }

  /**
   * Adds a path for a server that gets a secret. If it cannot be listed, the entry is marked as partial instead of widened.
   */
  #addExactly(key: string, path: string | undefined): void {
    const paths = this.#entries.get(key) ?? new Set<string>();
    if (path === undefined || (paths.size >= MAX_SECRET_PATHS && !paths.has(path))) this.#partial.add(key);
    else this.#entries.set(key, paths.add(path));
  }

  #addBody(entry: string, { kind, operations }: Operations): void {
    const key = `${kind} ${entry}`;
    const all = new Set([...(this.#bodies.get(key)?.operations ?? []), ...operations]);
    this.#bodies.set(key, { kind, operations: [...all].slice(0, MAX_ENTRIES) });
  }

  /** Returns the entries with operations. One entry can list only `MAX_OPERATIONS`, so a longer list is split. */
  #bodyEntries(): string[] {
    return [...this.#bodies].flatMap(([key, { kind, operations }]) => {
      const parts = Array.from({ length: Math.ceil(operations.length / MAX_OPERATIONS) || 1 }, (_, at) =>
        operations.toSorted().slice(at * MAX_OPERATIONS, (at + 1) * MAX_OPERATIONS),
      );
      const words = parts.flatMap((part) => allowingWords({ kind, operations: part }) ?? []);
      return words.map((each) => `${key.slice(kind.length + 1)} ${each.replaceAll('[secret]', '*')}`);
    });
  }

  /** Returns the content of the rules file. */
  text({ denied, reason }: Report): string {
    const plain = [...this.#entries].flatMap(([key, paths]) =>
      paths ? Array.from(paths, (path) => `${key} ${path}`) : key,
    );
    // An entry without operations would allow any body, and so lift the limits of other entries for the same path.
    const overridesOperations = (entry: string): boolean =>
      [...this.#bodies.keys()].some((key) => key.endsWith(` ${entry}`));
    const unread = new Map([
      ...plain.filter(overridesOperations).map((entry) => [entry, UNREAD] as const),
      ...this.#unread,
    ]);
    const ofRequests = [...plain.filter((entry) => !unread.has(entry)), ...this.#bodyEntries()];
    // A connection without a request was opened in advance and never used, or has failed. It needs no entry if there is
    // one for requests to the same server.
    const peers = new Set([...ofRequests, ...unread.keys()].map((entry) => entry.replace(/ .*/, '')));
    const ofConnections = [...this.#connections.values()].filter(
      (entry) => !peers.has(entry.replace(/\/tcp$| .*/, '')),
    );
    const lines = [
      '# What a run with weir run --learn has used. Read it before you pass it to --rules.',
      ...(reason === undefined ? [] : [`# Incomplete: ${inert(reason)}`]),
      ...[...new Set([...ofRequests, ...ofConnections])].toSorted(),
      ...[...this.#partial].flatMap((entry) => [
        '# Some paths are missing. This would allow them, but also others at a site that gets a secret:',
        `# ${entry}`,
      ]),
      ...[...unread].flatMap(([entry, problem]) => [
        `# This would allow every operation, and is left out: ${inert(problem)}`,
        `# ${entry}`,
      ]),
      ...denied.flatMap((denial) => [
        `# Denied${denial.isExpected ? ' on purpose' : ''}: ${denialText(denial)}`,
        ...(denial.allow ? [`# ${inert(denial.allow)}`] : []),
      ]),
    ];
    return `${lines.join('\n')}\n`;
  }
}

/** Returns the egress entry that allows a flow; undefined if none can. */
function entryFor(flow: api.Flow): string | undefined {
  if (isToLocalhost(flow)) return `localhost:${flow.destination.port}`;
  return findAllowance(flow, 'egress', nameSelector).item;
}
