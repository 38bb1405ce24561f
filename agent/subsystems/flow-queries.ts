/** Answers queries for flows, those of this host's users and those of other hosts. */
import type { Subsystem } from '../../base/index.ts';
import { ClusterFlows, type FlowSource } from '../../observe/index.ts';
import type { Parts } from '../parts.ts';
import { VERSION } from '../version.ts';

export function openFlowQueries(parts: Parts): Subsystem & { flowSource: FlowSource } {
  const { flowLog: log, questions, config, hosts, history } = parts;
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
}
