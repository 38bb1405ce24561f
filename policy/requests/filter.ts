/** The rules on requests that apply to one side of a connection. */
import type { HttpRule, KafkaRule } from '../rule.ts';

export interface Clause<Match> {
  /** 1-based position of the rule that contains it. */
  rule: number;
  match: Match;
}

/**
 * A request passes if a clause of each layer matches it. So a filter without layers allows everything, and an empty
 * layer nothing. Filters are plain data, and can be compared and sent as JSON.
 */
export type RequestFilter =
  | { kind: 'http'; layers: Clause<HttpRule>[][] }
  | { kind: 'kafka'; layers: Clause<KafkaRule>[][] }
  | { kind: 'tls'; layers: Clause<string>[][] };

export type RequestKind = RequestFilter['kind'];
