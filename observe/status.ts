import type { api } from '../base/core/index.ts';
import type { Monitor } from './monitor/monitor.ts';

/** `lost` is the number of events that did not fit into the ring buffer or the log of a proxy. */
export function monitorStatus(monitor: Monitor, lost: number): api.Component {
  return {
    state: 'ok',
    message: `${monitor.readers} subscribers, ${lost} events lost`,
    details: { lost },
  };
}
