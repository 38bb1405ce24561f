import type { api } from '../base/index.ts';
import type { Endpoints } from './endpoints.ts';

export function endpointsStatus(endpoints: Endpoints): api.Component {
  const list = endpoints.list();
  const waiting = list.filter((endpoint) => endpoint.state === 'waiting-for-identity').length;
  const message = `${list.length} endpoints${waiting > 0 ? `, ${waiting} are waiting for their labels` : ''}`;
  return { state: waiting > 0 ? 'warning' : 'ok', message };
}
