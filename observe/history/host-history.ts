import type { Row } from './edge-table.ts';
import type { CoveredTime } from './timeline.ts';

export type Patterns = [link: string, patterns: string[]];

/** The answer of one host. */
export interface HostHistory {
  rows: Row[];
  patterns: Patterns[];
  coverage: CoveredTime;
}
