/** Where the consumers of flows get them. */
import type { api } from '../base/core/index.ts';

export interface FlowSource {
  /**
   * Returns batches of records, the oldest flow first. With `follow`, it ends when `signal` aborts. A reader that is too
   * slow gets a record of type `lost`. Throws UserError at once if a filter is invalid.
   */
  observe(query: api.FlowQuery, signal: AbortSignal): AsyncIterable<api.FlowRecord[]>;
  /** Returns the state of this host, or of all hosts. */
  hosts(scope: 'cluster' | 'local'): Promise<api.FlowHost[]>;
}
