/**
 * The interface through which the agent's API and its gRPC API for Hubble (Cilium's client for flows) read the flows of
 * all hosts. `ClusterFlows` in query/cluster-source.ts implements it.
 */
import type { api } from '../base/core/index.ts';

export interface FlowSource {
  /**
   * Returns batches of records, the oldest flow first. With `follow`, it ends when `signal` aborts. A reader that is too
   * slow gets a record of type `lost`. Throws UserError at once if a filter is invalid.
   */
  observe(query: api.FlowQuery, signal: AbortSignal): AsyncIterable<api.FlowRecord[]>;
  /** Returns for this host, or for all hosts, whether it answers and how many flows it keeps. */
  hosts(scope: 'cluster' | 'local'): Promise<api.FlowHost[]>;
}
