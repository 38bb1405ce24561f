/** The presets of this host, with the containers that use them. */
import type { api } from '../../base/index.ts';
import type { Parts } from '../parts.ts';

export function presetsStatus({ presets }: Parts): api.Component {
  if (presets.problems.length > 0) return { state: 'warning', message: presets.problems.join('; ') };
  return { state: 'ok', message: `${presets.current.list().length} presets` };
}
