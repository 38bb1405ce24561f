/**
 * The names and numbers that Cilium uses for drop reasons and types of events. weir serves the API of Hubble, Cilium's
 * tool for viewing network flows, and Hubble's clients expect these values in flows and send them in filters.
 */
import { DROP_REASONS, FIRST_OWN_DROP_REASON } from '../../base/core/index.ts';

/** The names of the drop reasons that Cilium has too. Those that only weir has are sent as numbers. */
export const DROP_REASON_NAMES: Readonly<Record<number, string>> = Object.fromEntries(
  Object.entries(DROP_REASONS)
    .filter(([code]) => Number(code) < FIRST_OWN_DROP_REASON)
    .map(([code, [name]]) => [code, name]),
);

/** The numbers of Cilium's message types, by the type of a flow. */
export const EVENT_TYPES = { drop: 1, trace: 4, 'policy-verdict': 5, l7: 129 } as const;

/** The kinds of policy match, in the order of their numbers. */
export const MATCH_TYPES = ['none', 'L3-Only', 'L3-L4', 'L4-Only', 'all', 'L3-Proto', 'Proto-Only'];

/** The observation points of traces, each with its subtype and its name. */
export const TRACE_POINTS: Readonly<Record<string, readonly [number, string]>> = {
  'to-endpoint': [0, 'TO_ENDPOINT'],
  'to-host': [2, 'TO_HOST'],
  'to-stack': [3, 'TO_STACK'],
  'to-overlay': [4, 'TO_OVERLAY'],
  'to-network': [11, 'TO_NETWORK'],
};
