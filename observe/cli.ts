/** The commands for flows. */
export { coverageLines, suggestionCoverage } from './cli/coverage.ts';
export { readHistory } from './cli/history.ts';
export { addMonitor } from './cli/monitor.ts';
export { addMetrics } from './cli/metrics.ts';
export { addObserve } from './cli/observe-command.ts';
export { addTop } from './cli/top-command.ts';
