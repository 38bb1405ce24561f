/**
 * Reports the state of the host firewall: the line `host-firewall` of `weir status`, and the metrics. It also defines
 * two periodic checks with their repairs: that the firewall would survive `nft flush ruleset`, and that its file for
 * the next boot is intact.
 */
import {
  type api,
  changedFileLine,
  type Comparison,
  counter,
  gauge,
  type Metric,
} from '../../base/core/index.ts';
import type { HostFirewall } from './host-firewall.ts';

import { FIREWALL_MODES } from './saved-firewall.ts';
import { COUNTING_CHAINS } from './table-content.ts';

const MODE_NOTES = { enforce: '', audit: ': denied packets pass', off: ': all ports are open' } as const;

const UNGUARDED =
  'before Linux 5.12, `nft flush ruleset` opens the host until the rules are loaded again (weir help reference/host-firewall#after-a-flush)';

const NO_HOLDER =
  'no process holds the host firewall, so `nft flush ruleset` would open the host while the agent is stopped: install the program sleep, and restart the agent';

const RECALLING =
  'it is still recording the present UDP clients: do not run `conntrack -F` until this warning ends';

/**
 * Returns the line `host-firewall`, or undefined if no rule selects the host and nothing has failed. `setProblem` is why
 * an address set of the rules does not work.
 */
export function firewallStatus(firewall: HostFirewall, setProblem?: string): api.Component | undefined {
  const { mode, policy, tableProblem, fileProblem, formerName } = firewall;
  if (tableProblem !== undefined) return { state: 'failure', message: `not in force: ${tableProblem}` };
  if (!policy.isEnforced && fileProblem === undefined) return undefined;
  const { length } = policy.rules;
  const message = `${length} ${length === 1 ? 'rule' : 'rules'}, mode ${mode}${MODE_NOTES[mode]}`;
  const notes = firewall.guard.isSupported ? [] : [UNGUARDED];
  const warnings = [
    setProblem,
    firewall.isRecalling ? RECALLING : undefined,
    fileProblem && `the next boot would load former rules: ${fileProblem}`,
    formerName && `a rule selects this host by its former name: replace it, or set node-name: ${formerName}`,
  ].filter((warning) => warning !== undefined);
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [message, ...warnings, ...notes].join('; '),
  };
}

/**
 * Returns the check that a process keeps the guard alive. The guard is the copy of the table that survives a flush
 * (firewall-table.ts).
 */
export function guardComparison(firewall: HostFirewall): Comparison {
  return {
    name: 'the guard of the host firewall',
    differences: () => (firewall.guard.lacksHolder ? [NO_HOLDER] : []),
    repair: () => firewall.repair(),
  };
}

/** Returns the check that firewall.json, which the next boot loads, is unchanged. Its repair writes the file again. */
export function fileComparison(firewall: HostFirewall): Comparison {
  return {
    name: 'the file of the host firewall',
    differences: () => [firewall.changedFile() ?? []].flat().map(changedFileLine),
    repair: () => firewall.save(),
  };
}

export function firewallMetrics(firewall: HostFirewall): Metric[] {
  if (!firewall.policy.isEnforced) return [];
  const counters = firewall.counters();
  const denied = (unit: 'packets' | 'bytes'): Metric =>
    counter(
      `weir_host_firewall_denied_${unit}_total`,
      `What the table of the host firewall has denied, in ${unit}`,
      COUNTING_CHAINS.map((action) => [{ action }, counters?.[action][unit] ?? 0]),
    );
  return [
    gauge('weir_host_firewall_rules', 'Rules that select this host', firewall.policy.rules.length),
    gauge(
      'weir_host_firewall_mode',
      'Mode of the host firewall',
      FIREWALL_MODES.map((mode) => [{ mode }, Number(mode === firewall.mode)]),
    ),
    denied('packets'),
    denied('bytes'),
  ];
}
