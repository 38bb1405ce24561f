/** Finds rules whose requests the proxy cannot see, or that have a secret which it cannot use. */
import { HTTPS, includesUdpHttps, sharesTcpPort } from '../parse/ports.ts';
import type { CompiledRule } from '../resolve/compile.ts';
import type { HeaderMatch } from '../rule.ts';
import { bindingProblem, namesForRules, type SecretLookup, secretProblem } from '../secret-use.ts';
import { type Grant, includesName, grantNames, ownerText, itemPortRules, grantSubject } from './grant.ts';
import { includesPeerOf } from './shared-peer.ts';

/** The rules that select one subject, and what they allow. */
export interface Surroundings {
  rules: readonly CompiledRule[];
  grants: readonly Grant[];
}

export function tlsMistakes(grant: Grant): string[] {
  const { kind, direction, originatingTLS, ports, opened } = grant;
  if (kind === 'http' && originatingTLS === undefined && sharesTcpPort(ports, [HTTPS])) {
    const fix = direction === 'egress' ? 'write a DNS name as the peer, or use' : 'use';
    return [`${grantSubject(grant, HTTPS)} expect plain HTTP, so they deny all HTTPS; ${fix} terminatingTLS`];
  }
  if (direction === 'ingress' || !opened?.some(({ inside }) => !inside?.hasOrigin)) return [];
  return [
    'it ends TLS and sends the requests to the server in the clear; add originatingTLS to encrypt them',
  ];
}

/** Clients take HTTP/3 if a server offers it, and the proxy does not see that. */
export function quicWarnings(grant: Grant, { rules, grants }: Surroundings): string[] {
  const { direction, item, owner } = grant;
  if (grant.kind !== 'opened' || !sharesTcpPort(grant.ports, [HTTPS])) return [];
  const denials = rules.flatMap(({ rule }) => rule[`${direction}Deny`] ?? []);
  const isDenied = denials.some(
    (each) => itemPortRules(each).some(({ ports }) => includesUdpHttps(ports)) && includesPeerOf(each, item),
  );
  if (isDenied) return [];
  const beside = grants.filter(
    (each) => each.direction === direction && each.owner.rule.layer === owner.rule.layer,
  );
  const other = beside.find((each) => includesUdpHttps(each.ports) && includesPeerOf(each.item, item));
  const start = `${grantSubject(grant, HTTPS)} do not apply to QUIC`;
  if (other !== undefined)
    return [`${start}, which ${ownerText(other, grant)} allows; remove UDP port 443 there`];
  const isOpen = [grant, ...beside].every((each) => each.owner.rule.enableDefaultDeny?.[direction] === false);
  return isOpen ? [`${start}, which passes without default deny; deny UDP port 443`] : [];
}

export function secretWarnings(grant: Grant, secretOf: SecretLookup): string[] {
  const contexts = (['terminatingTLS', 'originatingTLS'] as const).flatMap((use) => {
    const problem = grant[use] && secretProblem(use, grant[use].secret, secretOf);
    return problem ? `${problem}, so its port allows nothing; see \`weir secret set --help\`` : [];
  });
  const matches = (grant.rules?.http ?? []).flatMap(({ headerMatches = [] }) => headerMatches);
  return [...contexts, ...matches.flatMap((match) => headerWarning(match, grant, secretOf) ?? [])];
}

function headerWarning(
  { secret, value }: HeaderMatch,
  grant: Grant,
  secretOf: SecretLookup,
): string | undefined {
  if (secret === undefined) return undefined;
  const known = secretOf(secret);
  const problem = secretProblem('headerMatches', secret, secretOf);
  if (known === undefined && value !== undefined) return `${problem}, so the value in the rule counts`;
  if (known === undefined || problem !== undefined)
    return `${problem}, so its HTTP rule allows nothing; see \`weir secret set --help\``;
  const unbound = reaches(grant, namesForRules(known)) ? undefined : bindingProblem(known, undefined);
  return unbound && `${unbound}, so ${grantSubject(grant, grant.ports[0])} allow nothing with it`;
}

/** Whether some of these names get the requests of a grant in TLS on port 443. */
function reaches(grant: Grant, names: readonly string[]): boolean {
  const isHttps = grant.opened?.some(({ inside }) => inside?.isHttps) === true;
  return isHttps && (includesName(names, grantNames(grant)) || includesName(grantNames(grant), names));
}
