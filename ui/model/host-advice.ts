/** Says what would allow a flow that the host firewall has denied. */
import type { api } from '../../base/core/index.ts';
import { allowanceOf } from './allowance.ts';

/** `label` names the rule. */
export function hostAdviceFor(flow: api.Flow, label: string): { rules?: api.Rule[]; notes: string[] } {
  const allowance = allowanceOf(flow, 'ingress');
  const overview = 'The host firewall decides on this port. weir firewall status shows to whom it is open.';
  if (allowance === undefined || flow.node === undefined) return { notes: [overview] };
  const rule = {
    labels: [label],
    nodeSelector: { matchLabels: { 'weir:name': flow.node } },
    enableDefaultDeny: { ingress: false },
    ingress: allowance.items,
  };
  const item = allowance.item && `Or add ${allowance.item} to the list of weir firewall set.`;
  return { rules: [rule], notes: item === undefined ? [overview] : [item, overview] };
}
