/**
 * The type of the events from which the agent makes the flows of `weir observe`. Most come from the datapath, and
 * describe a verdict, a drop or a forwarded packet. The agent creates some itself, so the fields that only the programs
 * know are optional.
 */
import type { Event as DatapathEvent } from './layout.gen.ts';

/** The fields that only the datapath can fill. */
type DatapathOnly = 'pid' | 'command' | 'encrypted' | 'proxied';

/** An event of the datapath, or one that the agent creates, which has no process and is neither encrypted nor proxied. */
export interface Event
  extends Omit<DatapathEvent, DatapathOnly>, Partial<Pick<DatapathEvent, DatapathOnly>> {}
