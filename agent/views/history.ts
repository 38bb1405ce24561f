/** Joins the histories of all hosts. */
import { type api, describeError } from '../../base/core/index.ts';
import { type HostHistory, mergeEdges, type ConnectionLog, type History } from '../../observe/index.ts';
import type { AgentState } from '../api/state.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Networks } from '../../network/endpoint/index.ts';
import type { ClientRecorder, HostFirewall } from '../../features/firewall/index.ts';
import type { LearnedNames } from '../../features/names/index.ts';
import type { ClusterHosts, Questions } from '../../features/span/index.ts';
import type { AgentConfig } from '../config/config.ts';
import { containerNames } from './container-names.ts';
import { hostSuggestionOf, observedTimesOf, suggestionsOf } from '../../features/suggest/index.ts';

export const HISTORY_QUESTION = 'history';
const ANSWER_MS = 10_000;

interface Sources {
  config: AgentConfig;
  datapath: Datapath;
  networks: Networks;
  learnedNames: LearnedNames;
  questions: Questions;
  connections: ConnectionLog;
  history: History;
  hostFirewall: HostFirewall;
  hostClients: ClientRecorder;
  cluster: Cluster | undefined;
  hosts: ClusterHosts | undefined;
}

export function historyCalls(
  parts: Sources,
): Pick<AgentState, 'history' | 'suggestions' | 'hostSuggestion' | 'observedTimes'> {
  return {
    history: (seconds) => clusterHistory(parts, seconds),
    suggestions: (query) => suggestionsOf(parts, query),
    hostSuggestion: (seconds) => hostSuggestionOf(parts, seconds),
    observedTimes: () => observedTimesOf(parts),
  };
}

async function clusterHistory(parts: Sources, seconds: number): Promise<api.History> {
  const { questions, config, history } = parts;
  const own = history.totals(seconds).then((found) => ({ node: config.nodeName, found }));
  const others = questions.others.toSorted().map((node) =>
    questions.ask(node, HISTORY_QUESTION, seconds, ANSWER_MS).then(
      (answer) => ({ node, found: answer as HostHistory }),
      (error: unknown) => ({ node, reason: describeError(error) }),
    ),
  );
  const answers = await Promise.all([own, ...others]);
  const hosts = answers.filter((answer) => 'found' in answer);
  return {
    edges: mergeEdges(
      hosts.map(({ found }) => found),
      containerNames(parts),
    ),
    hosts: hosts.map(({ node, found }) => ({ node, ...found.coverage })),
    unavailable: answers.filter((answer) => 'reason' in answer),
  };
}
