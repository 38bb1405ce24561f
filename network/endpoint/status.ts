/**
 * Tells the user in `weir status` whether all endpoints work.
 */
import type { api } from '../../base/core/index.ts';
import type { Endpoints } from './endpoints.ts';

/**
 * Returns the line `endpoints` of `weir status`: a failure if an endpoint does not work, and a warning while one waits
 * for its container's labels.
 */
export function endpointsStatus(endpoints: Endpoints): api.Component {
  const list = endpoints.list();
  const waiting = list.filter((endpoint) => endpoint.state === 'waiting-for-identity').length;
  const message = `${list.length} endpoints${waiting > 0 ? `, ${waiting} are waiting for their labels` : ''}`;
  const [broken, ...others] = list.filter(({ problem }) => problem !== undefined);
  if (broken !== undefined) {
    const more = others.length > 0 ? ` (${others.length} more are in the agent's log)` : '';
    const name = broken.containerName || broken.key.slice(0, 12);
    return { state: 'failure', message: `${message}; restart ${name}: ${broken.problem}${more}` };
  }
  return { state: waiting > 0 ? 'warning' : 'ok', message };
}
