/**
 * Runs the traffic history (history.ts) inside the agent. It collects and saves this host's totals on timers, and
 * serves the API route from which `weir top` and `weir ui` show who has talked to whom.
 *
 * Each host counts only its own traffic. So the route requests the totals of all other hosts (`questions` carries such
 * requests between agents), and merges them into one list of edges. Hosts that do not answer are listed as unavailable.
 */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  inTurns,
  JsonList,
  respondInTurns,
  type Routes,
} from '../../base/core/index.ts';
import { defineSubsystem, type HostConfig } from '../../base/feature/index.ts';
import { labelledCluster } from '../../base/identity/index.ts';
import { reusingMemory } from '../../base/kernel/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import { MAX_ANSWER_MS, type Questions } from '../../cluster/index.ts';
import type { Datapath, TrafficCount } from '../../network/datapath/index.ts';
import { datapathSubsystem, enforcementSubsystem, trafficSubsystem } from '../../network/feature.ts';
import { monitorSubsystem } from '../monitor/subsystem.ts';
import { inCluster } from '../peer-names.ts';
import { History, HISTORY_FOLDER } from './history.ts';
import type { HostActivity } from './host-activity.ts';
import type { HostHistory } from './host-history.ts';
import { type ActivityQuery, mergeActivity } from './merge-activity.ts';
import { mergeEdges } from './merge-edges.ts';

const HISTORY_QUESTION = 'history';
const ACTIVITY_QUESTION = 'activity';
const MEGABYTE = 1_000_000;
/** The interval at which traffic is collected. Stopped containers keep their names a little longer than this. */
const COLLECT_MS = 2_000;
/** After this many collections, the history begins a new table of totals. That is its finest resolution in time. */
const COLLECTS = 3;
const SAVE_MS = 5_000;
/** The interval at which open connections are recorded again, because they cause no further events. */
const OPEN_MS = 600_000;

export const historySubsystem = defineSubsystem({
  name: 'history',
  needs: [
    clusterSubsystem,
    datapathSubsystem,
    trafficSubsystem,
    questionsSubsystem,
    enforcementSubsystem,
    monitorSubsystem,
  ],
  open: (inputs) => {
    const { config, connections, namer, traffic } = inputs;
    const takeTraffic = (): TrafficCount[] => {
      const missed = traffic.missed();
      const counts = traffic.take();
      // Read the pending DNS answers first. Otherwise a new connection would get a second edge, to its bare address.
      if (counts.length > 0) inputs.monitor.onBatch.emit();
      // The flows of new connections say to which domains the counts belong.
      if (counts.some(({ opened }) => opened > 0)) inputs.monitor.onVerdictsNeeded.emit();
      if (traffic.missed() > missed) history.missed();
      return counts;
    };
    const history = new History({
      folder: join(config.stateDir, HISTORY_FOLDER),
      days: config.historyDays,
      limitBytes: config.historySize * MEGABYTE,
      node: config.nodeName,
      nodeAt: (host) => inputs.cluster?.nodes.list().find(({ address }) => address === host)?.name,
      names: inputs.monitor.names,
      connections,
      withNames: () => namer.value?.withNames() ?? ((seen) => [seen]),
      takeTraffic,
      now: Date.now,
      log: inputs.log.child('history'),
    });
    inputs.flowLog.onFlow.add((kind, occurrence) => history.counter.addFlow(kind, occurrence));
    let collects = 0;
    const collect = (): void => (++collects % COLLECTS === 0 ? history.turn() : history.collect());
    const recordOpenConnections = async (): Promise<void> => {
      for (const seen of (await namer.value?.listOpen()) ?? []) connections.store(seen);
    };
    const tasks = backgroundTasks(inputs.supervisor, [
      { name: 'count traffic', afterMs: COLLECT_MS, everyMs: COLLECT_MS, run: collect },
      { name: 'note the open connections', afterMs: OPEN_MS, everyMs: OPEN_MS, run: recordOpenConnections },
      { name: 'save the history', everyMs: SAVE_MS, run: () => (history.isDue ? history.save() : undefined) },
    ]);
    let isServing = false;
    return {
      history,
      routes: serveQueries({ ...inputs, history }),
      status: { history: () => history.status() },
      restore: () => history.open(),
      serve: () => ((isServing = true), tasks.serve()),
      close: async () => {
        await tasks.close();
        if (isServing) await history.save(true);
      },
    };
  },
});

interface Sources {
  config: HostConfig;
  datapath: Datapath;
  questions: Questions;
  history: History;
}

/** Registers the handlers for the questions of other hosts, and returns the routes that ask all hosts. */
function serveQueries(parts: Sources): Routes {
  const { questions, history } = parts;
  questions.handle(HISTORY_QUESTION, (seconds: number) => hostHistory(history, seconds));
  questions.handle(ACTIVITY_QUESTION, (query: ActivityQuery) => hostActivity(history, query));
  return {
    getHistory: async ({ query, response }) => {
      await respondInTurns(response, await clusterHistory(parts, query.seconds));
    },
    getActivity: async ({ query, response }) => {
      await respondInTurns(response, await clusterActivity(parts, query));
    },
  };
}

/**
 * Returns this host's totals for the last `seconds`. It reuses memory, because a long time has many files, each of
 * which is unpacked into a large buffer.
 */
function hostHistory(history: History, seconds: number): Promise<HostHistory> {
  return reusingMemory(() => history.totals(seconds));
}

function hostActivity(history: History, { name, seconds }: ActivityQuery): Promise<HostActivity> {
  return reusingMemory(() => history.activity(name, seconds));
}

/** Returns the answers of all hosts to a question, and the time that each covers. `own` is this host's answer. */
async function collectHistories<T extends HostHistory>(
  { questions, config }: Sources,
  question: string,
  body: unknown,
  own: Promise<T>,
): Promise<Pick<api.History, 'hosts' | 'unavailable'> & { answers: T[] }> {
  // A host may have to read the files of many days.
  const [here, { answers, unavailable }] = await Promise.all([
    own,
    questions.askAll<T>(question, body, { timeout: MAX_ANSWER_MS }),
  ]);
  const all = new Map([[config.nodeName, here], ...answers]);
  return {
    answers: [...all.values()],
    hosts: Array.from(all, ([node, { coverage }]) => ({ node, ...coverage })),
    unavailable,
  };
}

/** A response whose edges are already encoded. */
type Encoded<T> = Omit<T, 'edges'> & { edges: JsonList<api.Edge> };

/** Joins the histories of all hosts. */
async function clusterHistory(parts: Sources, seconds: number): Promise<Encoded<api.History>> {
  const own = hostHistory(parts.history, seconds);
  const { answers, ...hosts } = await collectHistories(parts, HISTORY_QUESTION, seconds, own);
  const edges = new JsonList<api.Edge>();
  await inTurns(mergeEdges(answers, containerNames(parts), (edge) => edges.push(edge)));
  return { edges, ...hosts };
}

/** Joins what all hosts have about one service or container. */
async function clusterActivity(parts: Sources, query: ActivityQuery): Promise<Encoded<api.Activity>> {
  const [now, own] = [Date.now(), hostActivity(parts.history, query)];
  const { answers, ...hosts } = await collectHistories(parts, ACTIVITY_QUESTION, query, own);
  const edges = new JsonList<api.Edge>();
  const options = { ...query, running: containerNames(parts), now };
  const chart = await inTurns(mergeActivity(answers, options, (edge) => edges.push(edge)));
  return { edges, ...chart, ...hosts };
}

/** Returns the names of the containers on all hosts, and those of other clusters as NAME@CLUSTER. */
function containerNames({ datapath }: Pick<Sources, 'datapath'>): Set<string> {
  return new Set([...localNames(datapath), ...remoteNames(datapath)]);
}

function localNames({ endpoints }: Sources['datapath']): string[] {
  return endpoints.list().flatMap(({ owner }) => owner?.containerName ?? []);
}

function remoteNames({ overlay }: Sources['datapath']): string[] {
  return Array.from(overlay.list().values(), ({ name, labels }) => inCluster(name, labelledCluster(labels)));
}

/**
 * Returns a function for the same names as `containerNames`. Metrics call it every few seconds, so it reads the names
 * of other hosts' containers only when one is looked up and they have changed.
 */
export function followContainerNames({
  datapath,
}: Pick<Sources, 'datapath'>): () => Pick<ReadonlySet<string>, 'has'> {
  let remote: { changes: number; names: Set<string> } | undefined;
  const isRemote = (name: string): boolean => {
    const changes = datapath.overlay.onChange.count;
    if (remote?.changes !== changes) remote = { changes, names: new Set(remoteNames(datapath)) };
    return remote.names.has(name);
  };
  return () => {
    let local: Set<string> | undefined;
    return { has: (name) => (local ??= new Set(localNames(datapath))).has(name) || isRemote(name) };
  };
}
