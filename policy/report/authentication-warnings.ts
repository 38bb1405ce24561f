/** Warns about items that require authentication of peers that cannot have it. */
import { RESERVED } from '../../base/identity/index.ts';
import type { CompiledPolicy, CompiledRule, PeerSpec } from '../resolve/compile.ts';
import { PEER_ANY, PEER_WORLD } from '../resolve/entry.ts';
import type { HostState, RuleWarning } from './rule-warning.ts';

const MAX_HOSTS = 3;

export function authenticationWarnings(
  { items }: CompiledRule,
  { clearHosts = [] }: HostState,
): RuleWarning[] {
  const all = [...items.ingress, ...items.egress];
  const required = all
    .filter(({ authentication }) => authentication === 'required')
    .map(({ peers }) => peers);
  const messages: string[] = [];
  if (all.some(({ authentication }) => authentication === 'test-always-fail'))
    messages.push('has the authentication mode test-always-fail, which denies every peer of its item');
  if (required.some(hasOutside))
    messages.push('requires authentication of peers outside the cluster, which never have it and are denied');
  if (clearHosts.length > 0 && required.some(hasOtherHosts))
    messages.push(
      `requires authentication, but the path to ${hostsText(clearHosts)} is not encrypted, so peers there are denied; ` +
        'run `weir cluster encryption on`',
    );
  return messages.map((message) => ({ kind: 'authentication', message }));
}

/** Returns the numbers of the rules that deny peers on other hosts while the path is not encrypted. */
export function rulesNeedingEncryption({ rules }: CompiledPolicy): number[] {
  const needs = ({ items }: CompiledRule): boolean =>
    [...items.ingress, ...items.egress].some(
      ({ authentication, peers }) => authentication === 'required' && hasOtherHosts(peers),
    );
  return rules.filter(needs).map(({ number }) => number);
}

function hasOutside({ ids, ranges, names }: PeerSpec): boolean {
  return ids.includes(PEER_ANY) || ids.includes(PEER_WORLD) || ranges.length > 0 || names.length > 0;
}

function hasOtherHosts({ ids, allOnNetwork, selectors }: PeerSpec): boolean {
  return (
    ids.includes(PEER_ANY) ||
    ids.includes(RESERVED['remote-node']) ||
    allOnNetwork ||
    selectors.some(({ reachesOwn }) => reachesOwn)
  );
}

function hostsText(hosts: readonly string[]): string {
  const more = hosts.length > MAX_HOSTS ? ` and ${hosts.length - MAX_HOSTS} more` : '';
  return `${hosts.length === 1 ? 'host' : 'hosts'} ${hosts.slice(0, MAX_HOSTS).join(', ')}${more}`;
}
