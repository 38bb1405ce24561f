/** A history in a temporary folder with a clock that the test sets, and what the containers client and web do. */
import { join } from 'node:path';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { type api, silentLog } from '../../base/core/index.ts';
import { ConnectionLog } from '../connections.ts';
import type { FlowEvent, RequestEvent } from '../event.ts';
import { packetKind } from '../flow.ts';
import { occurrenceAt } from '../occurrence.ts';
import { requestKind, requestOccurrence } from '../request-flow.ts';
import { sampleEvent, sampleNames, sampleRequest } from '../sample.test-support.ts';
import type { Named } from '../seen-connection.ts';
import type { Traffic } from './edge-counter.ts';
import { History, type HistoryOptions } from './history.ts';
import { atOnce } from '../../base/core/turns.test-support.ts';
import type { HostHistory } from './host-history.ts';
import { mergeEdges } from './merge-edges.ts';

export const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const NO_COUNTS = { isAudited: false, opened: 0, accepted: 0, refused: 0, sent: 0, received: 0 };

export const named = (subject: string): Named => ({
  subject,
  isService: false,
  selector: {},
  networks: ['shop'],
});

export class Host {
  readonly folder = join(temporaryFolder(), 'history');
  now = Date.parse('2026-03-01T00:00:00Z');
  history!: History;
  connections!: ConnectionLog;
  readonly #traffic: Traffic[] = [];

  newConnections(): ConnectionLog {
    return new ConnectionLog({
      describe: () => undefined,
      describeRequest: () => [{ ...named('client'), peer: 'web', other: named('web'), direction: 'egress' }],
      answerOf: () => 'accepted',
      now: () => this.now,
    });
  }

  /** Starts an agent, which saves once. What the one before has not saved is lost. */
  async start(options: Partial<HistoryOptions> = {}): Promise<this> {
    await this.open(options);
    await this.history.save();
    return this;
  }

  async open(options: Partial<HistoryOptions> = {}): Promise<void> {
    this.connections = this.newConnections();
    this.history = new History({
      folder: this.folder,
      days: 30,
      limitBytes: 100e6,
      node: 'one',
      nodeAt: () => undefined,
      names: sampleNames,
      connections: this.connections,
      withNames: () => (seen) => [seen],
      takeTraffic: () => this.#traffic.splice(0),
      now: () => this.now,
      log: silentLog,
      ...options,
    });
    await this.history.open();
  }

  /** Counts what has happened, lets time pass, and saves. */
  async pass(ms: number): Promise<void> {
    this.history.collect();
    this.now += ms;
    this.history.turn();
    await this.history.save();
  }

  count(change: Partial<Traffic>): void {
    this.#traffic.push({ ...sampleEvent(), ...NO_COUNTS, ...change });
  }

  drop(change: Partial<FlowEvent> = {}): void {
    this.history.counter.addFlow(packetKind(sampleEvent(change), sampleNames), occurrenceAt(this.now, 4242));
  }

  request(change: Partial<RequestEvent> = {}): void {
    const event = sampleRequest({ time: this.now, ...change });
    this.connections.requests.add(event);
    this.history.counter.addFlow(requestKind(event, sampleNames), requestOccurrence(event));
  }

  async edges(ms: number): Promise<api.Edge[]> {
    return mergedEdges([await this.history.totals(ms / 1000)]);
  }

  async coverage(ms: number): Promise<Omit<api.ObservedTime, 'node'>> {
    return (await this.history.totals(ms / 1000)).coverage;
  }
}

/** Returns the edges that `mergeEdges` passes on. */
export function mergedEdges(
  hosts: readonly Pick<HostHistory, 'rows' | 'patterns'>[],
  running: ReadonlySet<string> = new Set(),
): api.Edge[] {
  const edges: api.Edge[] = [];
  atOnce(mergeEdges)(hosts, running, (edge) => edges.push(edge));
  return edges;
}
