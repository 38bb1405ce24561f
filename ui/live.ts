/**
 * The data of the views Map, Flows and Hosts. `Live` keeps a copy of the agent's state in the browser: it reads flows as a
 * stream, and polls containers and hosts. It reconnects when the agent restarts, and redraws the page
 * at most a few times a second, however many flows arrive.
 */
import type { api } from '../base/core/index.ts';
// past the index: the index needs Node.js
import { describeUnavailable } from '../base/core/no-answer.ts';
import { type Answer, HistoryReader } from './history.ts';
import { get, open } from './http.ts';
import { errorMessage } from './model/perform.ts';
import { openLinks } from './model/open-links.ts';
import { traceDenial } from './model/trace-request.ts';
import { Traffic } from './model/traffic.ts';

const DRAW_MS = 150;
/**
 * A pause is at least this many times as long as the last drawing took, so that a large map leaves the browser idle.
 * An answer of the history ends it, because the user may be waiting for that.
 */
const IDLE_FACTOR = 10;
/** The page is due for drawing this often, also if nothing has arrived. */
const RATE_MS = 1000;
const POLL_MS = 3000;
/**
 * The polling interval for open connections. It is long, because each agent reads its whole connection table for each
 * request.
 */
const CONNECTIONS_MS = 30_000;
const RETRY_MS = 1000;
/** The number of denials that are traced in one round of polling. */
const MAX_TRACES = 10;

/** What the page polls about the cluster, apart from traffic. The status is too costly for that: it checks each container. */
export interface Inventory {
  endpoints: api.Endpoint[];
  nodes: api.Node[];
  hosts: api.FlowHost[];
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const readTrace = (request: api.TraceRequest): Promise<Pick<api.TraceResult, 'verdict'>> =>
  get(`v1/policy/trace?request=${encodeURIComponent(JSON.stringify(request))}`);

export class Live {
  readonly traffic = new Traffic();
  readonly history = new HistoryReader(this.traffic, {
    read: (seconds) => get<Answer>(`v1/history?seconds=${seconds}`),
    nowMs: () => this.now,
    onChange: () => this.#changed(0),
  });
  inventory: Inventory | undefined;
  /** Why the inventory is not current. */
  inventoryProblem: string | undefined;
  /** The state of the stream of flows. */
  connection: 'connecting' | 'live' | 'lost' = 'connecting';
  /** Why the connection is lost. */
  problem = '';
  /** The time at which the connection came back; undefined once the user has dismissed the notice. */
  resumedAt: number | undefined;
  /** Why the open connections are not current. */
  connectionsProblem: string | undefined;
  /** Number of flows that did not reach the page. */
  lost = 0;
  /** Hosts that do not answer, with the reason. */
  readonly silentHosts = new Map<string, string>();
  onChange = (): void => {};

  #isShown = false;
  /** Ends the current reading. Undefined while nobody looks at the data. */
  #reading: AbortController | undefined;
  #nextDraw: { atMs: number; timer: ReturnType<typeof setTimeout> } | undefined;
  /** The time that the last drawing took. */
  #drawMs = 0;
  #connectionsDueMs = 0;
  /** The host's clock minus the browser's, which may run on another machine. */
  #clockOffset = 0;
  /** Time of the newest flow of each host. */
  readonly #newest = new Map<string | undefined, string>();

  /** The current time on the host, in milliseconds. */
  get now(): number {
    return Date.now() + this.#clockOffset;
  }

  constructor() {
    document.addEventListener('visibilitychange', () => this.show(this.#isShown));
    setInterval(() => this.#changed(), RATE_MS);
  }

  /**
   * Says whether a view needs the data. It is read only then, and only in a visible tab, because a browser has six
   * connections to a server for all its tabs, and the stream holds one.
   */
  show(isShown: boolean): void {
    this.#isShown = isShown;
    if (!isShown || document.hidden) {
      this.#reading?.abort();
      this.#reading = undefined;
    } else if (this.#reading === undefined) {
      const { signal } = (this.#reading = new AbortController());
      void this.#follow(signal);
      void this.#poll(signal);
    }
  }

  /** Finds out what today's rules say about a denied flow. */
  async trace(denial: api.Flow): Promise<void> {
    const startMs = this.now;
    // A trace fails if a container is gone, and then proves nothing.
    const verdict = await traceDenial(denial, readTrace).catch(() => undefined);
    this.traffic.allowedSince.addTrace(denial, verdict, startMs);
  }

  #changed(pauseMs = this.#drawMs * IDLE_FACTOR): void {
    const waitMs = Math.max(DRAW_MS, pauseMs);
    const atMs = performance.now() + waitMs;
    if (atMs >= (this.#nextDraw?.atMs ?? Infinity)) return;
    clearTimeout(this.#nextDraw?.timer);
    this.#nextDraw = { atMs, timer: setTimeout(() => void this.#draw(), waitMs) };
  }

  async #draw(): Promise<void> {
    this.#nextDraw = undefined;
    if (document.hidden) return;
    const startMs = performance.now();
    this.onChange();
    await sleep(0); // Preact draws meanwhile.
    this.#drawMs = performance.now() - startMs;
  }

  async #poll(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#readInventory();
      if (Date.now() >= this.#connectionsDueMs) await this.#readConnections();
      for (const denial of this.traffic.untraced().slice(0, MAX_TRACES)) await this.trace(denial);
      await sleep(POLL_MS);
    }
  }

  async #readConnections(): Promise<void> {
    if (this.inventory === undefined || this.inventoryProblem !== undefined) return;
    const { endpoints } = this.inventory;
    this.#connectionsDueMs = Date.now() + CONNECTIONS_MS;
    try {
      const { hosts, unavailable } = await get<api.OpenConnections>('v1/connections');
      this.traffic.setOpen(hosts.flatMap(({ node, connections }) => openLinks(connections, endpoints, node)));
      this.connectionsProblem = describeUnavailable(unavailable) || undefined;
    } catch (error) {
      this.connectionsProblem = errorMessage(error);
    }
    this.#changed();
  }

  async #readInventory(): Promise<void> {
    try {
      const [{ endpoints }, nodes, hosts] = await Promise.all([
        get<api.ClusterEndpoints>('v1/endpoints'),
        get<api.Node[]>('v1/nodes'),
        get<api.FlowHost[]>('v1/flows/hosts'),
      ]);
      this.inventory = { endpoints, nodes, hosts };
      this.traffic.setHosts(nodes);
      this.traffic.allowedSince.setRevision(nodes.find(({ local }) => local)?.revision ?? 0);
      this.inventoryProblem = undefined;
    } catch (error) {
      this.inventoryProblem = errorMessage(error);
    }
    this.#changed();
  }

  async #follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        const response = await open('v1/flows', { signal });
        await this.#read(response).catch(() => {}); // the next try finds the reason
        this.problem = 'The flows have stopped';
      } catch (error) {
        this.problem = errorMessage(error);
      }
      if (signal.aborted) return;
      this.connection = 'lost';
      this.#changed();
      await sleep(RETRY_MS);
    }
  }

  async #read(response: Response): Promise<void> {
    this.#clockOffset = Number(response.headers.get('weir-time')) - Date.now();
    if (this.connection === 'lost') {
      this.resumedAt = this.now;
      this.history.expire();
    }
    this.connection = 'live';
    this.silentHosts.clear();
    this.#changed();
    // each stream begins with the recorded flows, which the page may have already
    const known = new Map(this.#newest);
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = '';
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const lines = (rest + chunk.value).split('\n');
      rest = lines.pop() ?? '';
      // An empty line only keeps a proxy from closing an idle stream.
      for (const line of lines.filter(Boolean)) this.#take(JSON.parse(line) as api.FlowRecord, known);
      this.#changed();
    }
  }

  /** Handles a record of the stream. `known` has the time of each host's newest flow before this stream began. */
  #take(record: api.FlowRecord, known: ReadonlyMap<string | undefined, string>): void {
    if (record.type === 'lost') this.lost += record.count;
    else if (record.type === 'host') {
      if (record.state === 'connected') this.silentHosts.delete(record.node);
      else this.silentHosts.set(record.node, record.reason ?? '');
    } else if (record.time > (known.get(record.node) ?? '')) {
      if (record.time > (this.#newest.get(record.node) ?? '')) this.#newest.set(record.node, record.time);
      this.traffic.add(record);
    }
  }
}
