/**
 * Answers a query of `weir observe`, `weir ui` or a Hubble client with the flows of the whole cluster.
 *
 * Each host keeps only its own flows. So a query reads pages from every host (pages.ts), and merges them by time
 * (merge.ts). This file also answers such reads for the other hosts. `questions` sends a named request to another
 * agent, and registers the handlers for the requests that other agents send.
 */
import { once } from 'node:events';
import { type api, describeError, distantTimeout, NO_ANSWER } from '../../base/core/index.ts';
import type { Questions } from '../../cluster/index.ts';
import type { FlowLog } from '../flows/flow-log.ts';
import type { HostReader } from './cursor.ts';
import { compileFlowQuery } from './filter.ts';
import { mergeHosts } from './merge.ts';
import { FlowPages, type OlderDenials, type Page, type PageRequest } from './pages.ts';
import type { FlowSource } from '../flow-source.ts';

/** Shorter than the default for questions, because the merge by time holds back the flows of all hosts for that long. */
const PAGE_MS = 2_000;
const LOCAL_POLL_MS = 50;
const REMOTE_POLL_MS = 250;
/** The most concurrent requests to one host. A host that hangs delays only the requests to itself. */
const MAX_QUESTIONS = 4;
const NO_FLOWS = { version: '', uptimeSeconds: 0, kept: 0, capacity: 0, seen: 0, lost: 0 };

export interface ClusterFlowsOptions {
  log: FlowLog;
  /** Finds denials in the history, for the time before the log's oldest flow. */
  older?: OlderDenials;
  node: string;
  version: string;
  addressOf: (node: string) => string | undefined;
  questions: Pick<Questions, 'others' | 'handle' | 'roundTripTo' | 'ask'>;
}

export class ClusterFlows implements FlowSource {
  readonly #options: ClusterFlowsOptions;
  readonly #pages: FlowPages;
  /** The unanswered requests to each host. */
  readonly #pendingByHost = new Map<string, Set<Promise<unknown>>>();

  constructor(options: ClusterFlowsOptions) {
    this.#options = options;
    this.#pages = new FlowPages(options.log, options.older);
    options.questions.handle('flow-host', () => this.#state());
    options.questions.handle('flows', (request: PageRequest) =>
      this.#pages.read(request, compileFlowQuery(request.query), AbortSignal.timeout(PAGE_MS)),
    );
  }

  observe(query: api.FlowQuery, signal: AbortSignal): AsyncIterable<api.FlowRecord[]> {
    const matches = compileFlowQuery(query);
    const local: HostReader = {
      node: this.#options.node,
      pollMs: LOCAL_POLL_MS,
      read: (request) => this.#pages.read(request, matches, signal),
    };
    const remote = (node: string): HostReader => ({
      node,
      pollMs: REMOTE_POLL_MS,
      read: (request) => this.#ask<Page>(node, 'flows', request),
    });
    return mergeHosts(() => [local, ...this.#others(query.scope).map(remote)], query, signal);
  }

  async hosts(scope: 'cluster' | 'local'): Promise<api.FlowHost[]> {
    const others = this.#others(scope).map(async (node): Promise<api.FlowHost> => {
      try {
        return { ...(await this.#ask<api.FlowHost>(node, 'flow-host', {})), node, local: false };
      } catch (error) {
        return { node, local: false, state: 'unavailable', reason: describeError(error), ...NO_FLOWS };
      }
    });
    return [this.#state(), ...(await Promise.all(others))].map((host) => {
      const address = this.#options.addressOf(host.node);
      return address === undefined ? host : { ...host, address };
    });
  }

  #others(scope: api.FlowQuery['scope']): string[] {
    const { node, questions } = this.#options;
    return scope === 'local' ? [] : questions.others.filter((other) => other !== node).toSorted();
  }

  #state(): api.FlowHost {
    const { node, version, log } = this.#options;
    const { capacity, seen, lost, size } = log;
    const counts = { uptimeSeconds: process.uptime(), kept: Math.min(size, capacity), capacity, seen, lost };
    const { keptSince } = this.#pages;
    return { node, local: true, state: 'connected', version, ...counts, keptSince };
  }

  /**
   * Sends a request to another host. It needs a timeout of its own: the timeout of `questions.ask` measures only how
   * long the connection is silent, and not how long the request waits in `#askWhenFree`.
   */
  #ask<T>(node: string, question: string, body: unknown): Promise<T> {
    const late = new AbortController();
    const timer = setTimeout(
      () => late.abort(),
      distantTimeout(PAGE_MS, this.#options.questions.roundTripTo(node)),
    );
    const silence = once(late.signal, 'abort').then(() => Promise.reject(new Error(NO_ANSWER)));
    const ask = (): Promise<unknown> => this.#options.questions.ask(node, question, body, PAGE_MS);
    const answer = this.#askWhenFree(node, ask, late.signal) as Promise<T>;
    return Promise.race([answer, silence]).finally(() => clearTimeout(timer));
  }

  /** Calls `ask` once the host has fewer than `MAX_QUESTIONS` open requests, unless `late` has aborted by then. */
  async #askWhenFree(node: string, ask: () => Promise<unknown>, late: AbortSignal): Promise<unknown> {
    const open = this.#pendingByHost.get(node) ?? new Set();
    this.#pendingByHost.set(node, open);
    while (open.size >= MAX_QUESTIONS && !late.aborted) await Promise.race(open);
    if (late.aborted) throw new Error(NO_ANSWER);
    const answer = ask();
    const settled: Promise<unknown> = answer.catch(() => {}).then(() => open.delete(settled));
    open.add(settled);
    return answer;
  }
}
