/**
 * The subsystems that hand flows out: to the API, to other hosts, to Hubble and to a file. Hubble is Cilium's tool for
 * flows; weir serves its gRPC API, so that Hubble's clients work.
 */
import { join } from 'node:path';
import {
  type api,
  backgroundTasks,
  type Comparison,
  readBuild,
  type Subsystem,
  UserError,
  WeirError,
} from '../base/core/index.ts';
import { defineSubsystem, type Feature, type InputsOf } from '../base/feature/index.ts';
import { questionsSubsystem } from '../cluster/feature.ts';
import { datapathSubsystem, identityLabelsSubsystem } from '../network/feature.ts';
import type { FlowSource } from './flow-source.ts';
import { HISTORY_FOLDER } from './history/history.ts';
import { historySubsystem } from './history/subsystem.ts';
import { HubbleServer } from './hubble/server.ts';
import { loadTcpAccess } from './hubble/tcp-access.ts';
import { clusterMetricsSubsystem } from './metrics/cluster-metrics.ts';
import { metricsSubsystem } from './metrics/subsystem.ts';
import { monitorSubsystem } from './monitor/subsystem.ts';
import { assembleFlow } from './occurrence.ts';
import { clusterConnections, hostConnections, OPEN_QUESTION } from './open-connections.ts';
import { ClusterFlows } from './query/cluster-source.ts';
import { compileFlowFilters } from './query/filter.ts';
import { parseFilterFlags } from './query/flags.ts';
import { FlowFile } from './records/flow-file.ts';
import { flowRoutes, monitorRoutes } from './routes.ts';

export { historySubsystem } from './history/subsystem.ts';
export { monitorSubsystem } from './monitor/subsystem.ts';
export { metricsSubsystem } from './metrics/subsystem.ts';

const HUBBLE_SOCKET = 'hubble.sock';
const MEGABYTE = 1_000_000;

/**
 * Answers queries for flows, from this host's API and from other hosts. `questions` carries requests between the agents
 * of a cluster. Denials that are no longer in memory come from the history.
 */
export const flowQueriesSubsystem = defineSubsystem({
  name: 'queries of flows',
  needs: [questionsSubsystem, datapathSubsystem, identityLabelsSubsystem, monitorSubsystem, historySubsystem],
  open: (inputs) => {
    const { flowLog: log, questions, config, history } = inputs;
    const flowSource: FlowSource = new ClusterFlows({
      log,
      older: history.denials.bind(history),
      questions,
      addressOf: (node) =>
        node === config.nodeName ? config.nodeAddress || undefined : questions.addressOf(node),
      node: config.nodeName,
      version: readBuild().version,
    });
    questions.handle(OPEN_QUESTION, () => hostConnections(inputs));
    return {
      flowSource,
      routes: { ...monitorRoutes(inputs.monitor), listOpenConnections: () => clusterConnections(inputs) },
      sharedRoutes: flowRoutes(flowSource),
    };
  },
});

/**
 * Serves Hubble's API: always on hubble.sock, and on TCP with --hubble-listen. Throws UserError CONFIG_INVALID. If the
 * port is in use, it retries, and `weir status` shows the failing task.
 */
export const hubbleSubsystem = defineSubsystem({
  name: "Hubble's API",
  needs: [flowQueriesSubsystem],
  open: async ({ config, log, supervisor, flowSource }) => {
    const access = await loadTcpAccess(config);
    const server = new HubbleServer(flowSource, log);
    const tcp = backgroundTasks(
      supervisor,
      access === undefined
        ? []
        : [
            {
              name: "serve Hubble's API at --hubble-listen",
              run: async () => void (await server.listenOnTcp(access)),
              maxRetryMs: 5000,
            },
          ],
    );
    const comparisons: Comparison[] = [];
    return {
      comparisons,
      serve: async () => {
        comparisons.push(await server.listenOnSocket(join(config.runDir, HUBBLE_SOCKET)));
        await tcp.serve();
      },
      close: async () => {
        await tcp.close();
        await server.close();
      },
    };
  },
});

/** Writes flows to --flow-file. Throws UserError CONFIG_INVALID for a bad filter. */
const flowFileSubsystem = defineSubsystem({
  name: 'flow file',
  needs: [monitorSubsystem],
  open: (inputs): Subsystem => {
    const file = openFlowFile(inputs);
    if (file === undefined) return {};
    return {
      status: { 'flow-file': () => file.status() },
      restore: () => void file.flush(), // shows in the status at once if the file cannot be written
      close: () => file.close(),
    };
  },
});

function openFlowFile({ config, flowLog, log }: InputsOf<[typeof monitorSubsystem]>): FlowFile | undefined {
  const isWanted = compileFlags(config.flowFileFilter);
  if (config.flowFile === undefined) return undefined;
  const file = new FlowFile({
    path: config.flowFile,
    limitBytes: config.flowFileSize * MEGABYTE,
    lostBefore: () => flowLog.lost,
    log: log.child('records'),
  });
  flowLog.onFlow.add((kind, occurrence) => {
    const flow = assembleFlow(kind, occurrence);
    if (isWanted(flow)) file.add(flow);
  });
  return file;
}

function compileFlags(flags: string): (flow: api.Flow) => boolean {
  try {
    return compileFlowFilters(parseFilterFlags(flags));
  } catch (cause) {
    if (!(cause instanceof WeirError)) throw cause;
    throw new UserError('CONFIG_INVALID', '--flow-file-filter', { cause });
  }
}

export const observeFeature: Feature = {
  subsystems: [hubbleSubsystem, metricsSubsystem, clusterMetricsSubsystem, flowFileSubsystem],
  runFiles: [HUBBLE_SOCKET],
  stateFiles: [HISTORY_FOLDER],
};
