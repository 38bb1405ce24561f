/** What `weir observe` needs. Unlike the index of observe/, this loads neither the kernel nor a server. */
export { toHubbleFlow } from '../hubble/flow.ts';
export { summaryOf } from '../hubble/summary.ts';
export { compileFlowQuery, flowTime } from './filter.ts';
export { filtersOfFlags, type GivenFlag } from './flags.ts';
