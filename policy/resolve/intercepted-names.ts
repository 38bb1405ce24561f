/**
 * Finds the names whose TLS the proxy will intercept for an endpoint, before any of them has been resolved. Their
 * certificates can then be created ahead of the first connection.
 */
import { secretNames } from '../secret-target.ts';
import type { CompiledPolicy, CompiledRule } from './compiled-policy.ts';
import type { Peer, PolicyContext } from './isolation.ts';
import { SubjectPolicy } from './resolve.ts';

function namesOfItems({ items }: CompiledRule): string[] {
  return items.egress
    .flatMap(({ portRules = [] }) => portRules)
    .flatMap(({ requests }) => requests?.intercepted ?? [])
    .flatMap(({ match, inside }) => (inside?.isResolved && !inside.terminatingTLS ? match : []));
}

/**
 * Returns the names without a wildcard that need a certificate from weir's CA, starting with the names of secrets. The
 * list is an estimate: another rule may deny a name, or let its TLS pass without interception.
 */
export function interceptedNames(policy: CompiledPolicy, subject: Peer, context: PolicyContext): string[] {
  const { rules } = new SubjectPolicy(policy, subject, [], context);
  const names = [
    ...rules.flatMap(({ rule }) => secretNames(rule.secret?.names)),
    ...rules.flatMap(namesOfItems),
  ];
  return [...new Set(names)].filter((name) => !name.includes('*'));
}
