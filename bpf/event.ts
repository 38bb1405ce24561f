import type { Event as DatapathEvent } from './layout.gen.ts';

type Process = 'pid' | 'command';

/** An event of the datapath, or one that the agent creates, which has no process. */
export interface Event extends Omit<DatapathEvent, Process>, Partial<Pick<DatapathEvent, Process>> {}
