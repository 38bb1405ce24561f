/**
 * Turns the argument of `weir firewall set` into a policy rule for the host's own ports. The argument lists who may
 * connect, in the syntax of the container label `weir.ingress`, as in `10.0.0.0/8:22, world:443`. The rule gets a label
 * with the host's name, by which the next `weir firewall set` replaces it and `weir policy import` keeps it.
 */
import { NAME_LABEL } from '../../base/identity/index.ts';
import { firewallRefusal } from '../own-entities.ts';
import type { Rule } from '../rule.ts';
import { ingressOfText } from './declared-rules.ts';
import { invalidItem } from './invalid-item.ts';
import { doubtAbout } from './peer-mistakes.ts';
import type { PeerItem } from './peer-text.ts';
import { splitItems } from './request-text.ts';

const LABEL = 'weir:firewall=';

/** Returns the label of the firewall rule for the named host, or for all hosts if `host` is undefined. */
export function firewallLabel(host: string | undefined): string {
  return LABEL + (host ?? 'all');
}

export function isFirewallRule({ labels = [] }: Rule): boolean {
  return labels.some((label) => label.startsWith(LABEL));
}

/** Returns the rule, and warnings about items that may mean something else. Throws UserError POLICY_LABEL_INVALID. */
export function parseFirewallRule(
  entries: string,
  host: string | undefined,
): { rule: Rule; warnings: string[] } {
  const rule: Rule = {
    labels: [firewallLabel(host)],
    nodeSelector: host === undefined ? {} : { matchLabels: { [NAME_LABEL]: host } },
    ingress: ingressOfText(entries, 'the list', requireConnections),
  };
  return {
    rule,
    warnings: splitItems(entries).flatMap((item) => doubtAbout(item) ?? serviceDoubt(item) ?? []),
  };
}

function requireConnections({ entity, toPorts }: PeerItem): void {
  const refusal = firewallRefusal(entity);
  if (refusal !== undefined) throw invalidItem(...refusal);
  if (toPorts?.some(({ rules }) => rules !== undefined) === true)
    throw invalidItem('the host firewall has no rules on requests', 'write PEER:PORT alone');
}

/** Warns about words such as `ssh` or `eth0`. Other firewalls read them as ports or interfaces, but weir as containers. */
function serviceDoubt(item: string): string | undefined {
  const peer = /^((open)?ssh|https?|lan|vpn|tailscale\d?|wg\d|eth\d)(?=[:/]|$)/i.exec(item)?.[1];
  return (
    peer &&
    `"${peer}" means a service or container with this name; write addresses and numbers, as in 100.64.0.0/10:22`
  );
}
