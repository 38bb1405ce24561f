/**
 * Exports the commands that show what containers do on the network (`weir observe`, `monitor`, `top` and `metrics`),
 * and the functions with which other commands read the history of traffic.
 */
export { coverageLines, suggestionCoverage } from './cli/coverage.ts';
export { addMonitor } from './cli/monitor.ts';
export { addMetrics } from './cli/metrics.ts';
export { addObserve } from './cli/observe-command.ts';
export { addTop } from './cli/top-command.ts';
