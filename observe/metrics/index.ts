export { ProxyMetrics } from './proxy-metrics.ts';
