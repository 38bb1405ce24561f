/** The channel between agents: it carries questions, and containers while etcd is not reachable. */
import type { Subsystem } from '../../base/core/index.ts';
import { openOutageExchange, type Question } from '../../features/span/index.ts';
import { type ObservationQuery, observationsOf } from '../../features/suggest/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { historySubsystem } from './history.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { spanSubsystem } from './span.ts';
import { storeSubsystem } from './store.ts';

export const peerChannelSubsystem = defineSubsystem({
  name: 'containers during outages',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    spanSubsystem,
    monitorSubsystem,
    historySubsystem,
  ],
  open: (inputs): Subsystem => {
    const { cluster, containers, hosts, questions } = inputs;
    if (cluster === undefined || containers === undefined || hosts === undefined) return {};
    const observe = (query: unknown): Promise<unknown> =>
      'question' in (query as object)
        ? questions.reply(query as Question)
        : observationsOf(inputs, query as ObservationQuery);
    return openOutageExchange({ ...inputs, cluster, containers, hosts, observe });
  },
});
