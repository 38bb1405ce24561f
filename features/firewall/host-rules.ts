/** What the policy has to do for the rules of the host firewall. */
import { type Log, UserError } from '../../base/core/index.ts';
import type { Node } from '../../cluster/index.ts';
import { FIRST_REVISION, type PolicyRepository } from '../../network/index.ts';
import { type Host, isHostRule, type NumberedRule, type Rule } from '../../policy/index.ts';

/** Throws UserError HOST_OUTDATED if a running host could not read the rules. It would follow no further revision. */
export function requireHostFirewalls(rules: readonly Rule[], nodes: readonly Node[]): void {
  const outdated = nodes
    .filter(({ isLocal, labels }) => !isLocal && labels === undefined)
    .map(({ name }) => name);
  if (outdated.length === 0 || !rules.some(isHostRule)) return;
  throw new UserError('HOST_OUTDATED', `the version of weir on ${outdated.join(', ')} has no host firewall`, {
    hint: 'upgrade all hosts before you import a rule with a nodeSelector',
  });
}

/** Imports the `saved` rules of the host firewall if the store has been replaced by an empty one. */
export async function rescueHostRules(
  policy: PolicyRepository,
  saved: readonly NumberedRule[],
  log: Log,
): Promise<void> {
  if (policy.revision !== FIRST_REVISION || saved.length === 0) return;
  const text = JSON.stringify(saved.map(({ rule }) => rule));
  await policy.import([{ name: 'the saved host firewall', text }], { replaceAll: false });
  log.warn('the store has no policy, so the saved rules of the host firewall were imported', {
    rules: saved.length,
  });
}

/** The port on which the members of etcd reach each other by default. */
const ETCD_PEER_PORT = 2380;

/** Returns this host as rules select it. */
export function describeHost(config: { nodeName: string; nodeLabels: string[]; etcd: string[] }): Host {
  const ports = config.etcd
    .map((url) => new URL(url))
    .map(({ port, protocol }) => Number(port || (protocol === 'https:' ? 443 : 80)));
  const storePorts = ports.length === 0 ? [] : [...new Set([...ports, ETCD_PEER_PORT])];
  return { name: config.nodeName, labels: config.nodeLabels, storePorts };
}
