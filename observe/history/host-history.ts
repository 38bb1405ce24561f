/**
 * The answer that one host gives when `weir top` or `weir ui` requests the totals of past traffic. Each host counts its
 * own traffic, and merge-edges.ts joins the answers of all hosts.
 */
import type { Row } from './edge-table.ts';
import type { CoveredTime } from './timeline.ts';

/**
 * The patterns of the requests that were seen, such as `GET /users/[0-9]+`, for one "link": a client, server, protocol
 * and port, as `linkKey` encodes them.
 */
export type Patterns = [link: string, patterns: string[]];

/** The answer of one host. */
export interface HostHistory {
  /** The totals of each edge: a combination of client, server, port and verdict. */
  rows: Row[];
  patterns: Patterns[];
  /** How far back the totals reach, and their gaps. */
  coverage: CoveredTime;
}
