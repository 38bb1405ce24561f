/** Event filters. They run on the raw event, before any name is looked up. */
import type { api } from '../../base/index.ts';
import { EventType } from '../../bpf/index.ts';
import type { FlowEvent } from '../event.ts';

/** An event must match every field that is set, and at least one item of each list. */
export interface FlowFilter {
  types?: readonly api.FlowType[];
  /** Endpoint numbers of the source. */
  from?: readonly number[];
  /** Endpoint numbers of the destination. */
  to?: readonly number[];
  /** Endpoint numbers of either side. */
  relatedTo?: readonly number[];
}

const TYPE_NUMBERS: Record<api.FlowType, number> = {
  drop: EventType.EVENT_DROP,
  trace: EventType.EVENT_TRACE,
  'policy-verdict': EventType.EVENT_POLICY_VERDICT,
};

/** Returns a predicate that checks only the fields set in `filter`. */
export function compileFilter(filter: FlowFilter): (event: FlowEvent) => boolean {
  const types = filter.types?.map((type) => TYPE_NUMBERS[type]);
  const { from, to, relatedTo } = filter;
  return (event) =>
    (types === undefined || types.includes(event.type)) &&
    (from === undefined || from.includes(event.sourceEndpoint)) &&
    (to === undefined || to.includes(event.destinationEndpoint)) &&
    (relatedTo === undefined ||
      relatedTo.includes(event.sourceEndpoint) ||
      relatedTo.includes(event.destinationEndpoint));
}
