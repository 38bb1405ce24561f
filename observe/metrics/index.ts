export { counter, gauge, type Metric, samplesOf } from './metric.ts';
export { FlowMetrics } from './flow-metrics.ts';
export { ProxyMetrics } from './proxy-metrics.ts';
export { MetricsServer } from './server.ts';
