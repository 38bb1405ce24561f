import { compile, DeclaredRules, type Peer, PEER_DNS, resolve, type Rule } from '../../policy/index.ts';
import { Verdicts } from './verdicts.ts';

/** Returns the verdicts of a host whose identity 256 has these labels, and this rule. `all` has the other identities. */
export function verdictsFor(labels: string[], rule: Partial<Rule> | undefined, all: Peer[] = []): Verdicts {
  const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}) }).of(labels);
  const compiled = compile([...declared, ...(rule ? [{ endpointSelector: {}, ...rule } as Rule] : [])]);
  const context = { mode: 'default', groupOf: () => 1 } as const;
  const ranges = compiled.cidrs.map((cidr, at) => ({ id: 0x100_0001 + at, cidr, labels: [] }));
  const { entries, ingressEnforced, egressEnforced } = resolve(
    compiled,
    { id: 256, labels },
    [...ranges, ...all],
    context,
  );
  const enforced = (): { ingress: boolean; egress: boolean } => ({
    ingress: ingressEnforced,
    egress: egressEnforced,
  });
  const hasNames = (): boolean => entries.some(({ peer }) => peer === PEER_DNS);
  return new Verdicts({
    enforcement: { compiled, context, ranges, enforced, hasNames, identities: { all } },
    policyMap: { entriesFor: (_, peers) => entries.filter(({ peer }) => peers.includes(peer)) },
  });
}
