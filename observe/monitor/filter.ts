/** Event filters. They run on the raw event, before any name is looked up. */
import type { api } from '../../base/core/index.ts';
import { EventType } from '../../bpf/index.ts';
import type { FlowEvent, RequestEvent } from '../event.ts';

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

const PACKET_TYPES: Record<number, api.FlowType[]> = {
  [EventType.EVENT_DROP]: ['drop'],
  [EventType.EVENT_TRACE]: ['trace'],
  [EventType.EVENT_POLICY_VERDICT]: ['policy-verdict'],
};

/** Users look among drops and verdicts for why something fails, or would fail. */
const REQUEST_TYPES: Record<RequestEvent['verdict'], api.FlowType[]> = {
  allowed: ['l7'],
  audited: ['l7', 'policy-verdict'],
  denied: ['l7', 'policy-verdict', 'drop'],
};

function eventTypes(event: FlowEvent | RequestEvent): api.FlowType[] {
  return 'request' in event ? REQUEST_TYPES[event.verdict] : (PACKET_TYPES[event.type] ?? []);
}

/** Returns a predicate that checks only the fields set in `filter`. */
export function compileFilter(filter: FlowFilter): (event: FlowEvent | RequestEvent) => boolean {
  const { types, from, to, relatedTo } = filter;
  return (event) =>
    (types === undefined || eventTypes(event).some((type) => types.includes(type))) &&
    (from === undefined || from.includes(event.sourceEndpoint)) &&
    (to === undefined || to.includes(event.destinationEndpoint)) &&
    (relatedTo === undefined ||
      relatedTo.includes(event.sourceEndpoint) ||
      relatedTo.includes(event.destinationEndpoint));
}
