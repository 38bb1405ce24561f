/** Keeps the history of this host, and answers the questions of other hosts about it. */
import { join } from 'node:path';
import { backgroundTasks } from '../../base/core/index.ts';
import type { TrafficCount } from '../../network/datapath/index.ts';
import { History, HISTORY_FOLDER } from '../../observe/index.ts';
import { HISTORY_QUESTION } from '../views/history.ts';
import { namesNow, openConnections } from '../../features/suggest/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { spanSubsystem } from './span.ts';

const MEGABYTE = 1_000_000;
/** Containers that have ended keep their names a little longer. */
const COLLECT_MS = 2_000;
/** The shortest period has so many of these. */
const COLLECTS = 3;
const SAVE_MS = 5_000;
/** A connection that stays open has no further events. */
const OPEN_MS = 600_000;

export const historySubsystem = defineSubsystem({
  name: 'history',
  needs: [
    clusterSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    spanSubsystem,
    enforcementSubsystem,
    monitorSubsystem,
  ],
  open: (inputs) => {
    const { config, connections, datapath } = inputs;
    const takeTraffic = (): TrafficCount[] => {
      const missed = datapath.traffic.missed();
      const counts = datapath.traffic.take();
      if (datapath.traffic.missed() > missed) history.missed();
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
      withNames: () => namesNow(inputs),
      takeTraffic,
      now: Date.now,
      log: inputs.log.child('history'),
    });
    inputs.flowLog.onFlow.add((kind, occurrence) => history.counter.addFlow(kind, occurrence));
    inputs.questions.handle(HISTORY_QUESTION, (seconds: number) => history.totals(seconds));
    let collects = 0;
    const collect = (): void => (++collects % COLLECTS === 0 ? history.turn() : history.collect());
    const keepOpen = async (): Promise<void> => {
      for (const seen of await openConnections(inputs)) connections.store(seen);
    };
    const tasks = backgroundTasks(inputs.supervisor, [
      { name: 'count traffic', afterMs: COLLECT_MS, everyMs: COLLECT_MS, run: collect },
      { name: 'note the open connections', afterMs: OPEN_MS, everyMs: OPEN_MS, run: keepOpen },
      { name: 'save the history', everyMs: SAVE_MS, run: () => (history.isDue ? history.save() : undefined) },
    ]);
    let isServing = false;
    return {
      history,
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
