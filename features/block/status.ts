/** The line of block lists in `weir status`. */
import { type api, describeError } from '../../base/core/index.ts';
import type { Dropper } from './dropper/dropper.ts';
import type { ListStore } from './list-store.ts';

/** Returns undefined if the host does not use block lists. */
export function blockStatus(store: ListStore, dropper: Dropper): api.Component | undefined {
  const lists = [...store.lists()];
  const failures = [
    ...[...store.unreadable].map(([name, reason]) => `${reason}; import or delete the list ${name}`),
    ...(store.failure === undefined ? [] : [`not in force: ${describeError(store.failure)}`]),
  ];
  if (failures.length > 0) return { state: 'failure', message: failures.join('; ') };
  const { xdp, devices } = dropper;
  if (lists.length === 0 && xdp === undefined) return undefined;
  const faults = dropper.faults();
  if (faults.length > 0) return { state: 'failure', message: faults.join('; ') };
  if (store.unsaved !== undefined)
    return { state: 'warning', message: `the next boot would use former exemptions: ${store.unsaved}` };
  const sum = lists.reduce((total, [, { size }]) => total + size, 0);
  const sizes = `${counted(sum, 'entry', 'entries')} in ${counted(lists.length, 'list', 'lists')}`;
  const native = (xdp ?? []).filter(({ refusal }) => refusal === undefined).map(({ device }) => device);
  const refusals = (xdp ?? []).flatMap(({ device, refusal }) =>
    refusal ? `tc instead of XDP on ${device}: ${refusal}` : [],
  );
  return {
    state: native.length === 0 && refusals.length > 0 ? 'warning' : 'ok',
    message: [sizes, ...(native.length > 0 ? [`XDP on ${native.join(', ')}`] : []), ...refusals].join('; '),
    details: {
      devices: devices.join(', '),
      ...Object.fromEntries(lists.map(([name, { size }]) => [`list ${name}`, size])),
    },
  };
}

function counted(count: number, one: string, many: string): string {
  return `${count} ${count === 1 ? one : many}`;
}
