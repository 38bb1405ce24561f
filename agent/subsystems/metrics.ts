import type { api, Checks, Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';

export function openMetrics(
  _parts: Parts,
  _checks: Checks,
): Subsystem & { metrics: () => Promise<api.MetricSample[]> } {
  return { metrics: async () => [] };
}
