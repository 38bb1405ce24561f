/** Answers queries for flows, those of this host's users and those of other hosts. */
import { ClusterFlows, type FlowSource } from '../../observe/index.ts';
import { VERSION } from '../version.ts';
import { defineSubsystem } from '../subsystem.ts';
import { historySubsystem } from './history.ts';
import { monitorSubsystem } from './monitor.ts';
import { spanSubsystem } from './span.ts';

export const flowQueriesSubsystem = defineSubsystem({
  name: 'queries of flows',
  needs: [spanSubsystem, monitorSubsystem, historySubsystem],
  open: ({ flowLog: log, questions, config, hosts, history }): { flowSource: FlowSource } => {
    const addressOf = (node: string): string | undefined =>
      node === config.nodeName ? config.nodeAddress || undefined : hosts?.peers.get(node)?.address;
    const older = history.denials.bind(history);
    return {
      flowSource: new ClusterFlows({
        log,
        older,
        questions,
        addressOf,
        node: config.nodeName,
        version: VERSION,
      }),
    };
  },
});
