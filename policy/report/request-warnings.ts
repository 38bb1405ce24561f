/** Finds rules on requests that do not do what they seem to. */
import { sharesTcpPort } from '../parse/ports.ts';
import { usedRequestKinds } from '../requests/kinds.ts';
import { hasMismatch } from '../requests/server-name.ts';
import type { CompiledPolicy, CompiledRule } from '../resolve/compile.ts';
import type { Peer } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import { subjectSelector, matchingPeer } from '../resolve/selector.ts';
import type { SecretLookup } from '../secret-use.ts';
import { type Grant, ruleGrants, includesName, KINDS, grantNames, ownerText, grantSubject } from './grant.ts';
import { findHttpMistakes } from './http-mistakes.ts';
import { includesPeerOf } from './shared-peer.ts';
import { quicWarnings, secretWarnings, type Surroundings, tlsMistakes } from './tls-warnings.ts';

const NAMES = { opened: 'HTTP rules inside TLS', http: 'HTTP rules', kafka: 'Kafka rules' };

export class RequestWarnings {
  readonly #rules: readonly CompiledRule[];
  readonly #secretOf: SecretLookup;
  readonly #bySubject = new Map<Peer, Surroundings>();

  constructor({ rules }: CompiledPolicy, secretOf: SecretLookup = () => undefined) {
    this.#rules = rules;
    this.#secretOf = secretOf;
  }

  /** Returns lines that continue "The rule …". `subjects` are the identities that it selects. */
  check(rule: CompiledRule, subjects: readonly Peer[]): string[] {
    if (usedRequestKinds([rule.rule]).size === 0) return [];
    const own = ruleGrants(rule);
    const peers = subjects.length === 0 ? [matchingPeer(subjectSelector(rule.rule))] : subjects;
    const all = peers.map((peer) => this.#findSurroundings(peer));
    const warnings = own.flatMap((grant) => {
      const lifted = overridden(grant, [own, ...all.map(({ grants }) => grants)]);
      return [
        ...(grant.rules?.http ?? []).flatMap(findHttpMistakes),
        ...secretWarnings(grant, this.#secretOf),
        ...tlsMistakes(grant),
        ...(lifted.length > 0 ? lifted : all.flatMap((each) => quicWarnings(grant, each))),
      ];
    });
    return [...new Set(warnings)];
  }

  #findSurroundings(subject: Peer): Surroundings {
    let found = this.#bySubject.get(subject);
    if (found === undefined) {
      const rules = RuleIndex.of(this.#rules).selecting(subject);
      this.#bySubject.set(subject, (found = { rules, grants: rules.flatMap(ruleGrants) }));
    }
    return found;
  }
}

function overridden(grant: Grant, lists: readonly (readonly Grant[])[]): string[] {
  if (grant.kind === 'open') return [];
  for (const list of lists) {
    const other = list.find((each) => overrides(each, grant));
    if (other === undefined) continue;
    const port = grant.ports.find((each) => sharesTcpPort([each], other.ports));
    const [subject, peers] = [grantSubject(grant, port), `peers for which ${ownerText(other, grant)}`];
    if (displaces(other, grant))
      return [`${subject} have no effect on ${peers} has ${NAMES[other.kind]}, which take precedence`];
    return [
      `${subject} ${doesMore(grant) ? 'deny nothing to' : 'have no effect on'} ${peers} allows all requests`,
    ];
  }
  return [];
}

function overrides(other: Grant, grant: Grant): boolean {
  const isConflict = displaces(other, grant);
  if (!(isConflict || lifts(other, grant)) || other.direction !== grant.direction) return false;
  if (other.owner.rule.layer !== grant.owner.rule.layer || !sharesTcpPort(other.ports, grant.ports))
    return false;
  // Allowing everything to some of the peers is a usual exception. Two kinds for any peer are a mistake.
  return includesPeerOf(other.item, grant.item) || (isConflict && includesPeerOf(grant.item, other.item));
}

/** Whether the other has rules for a protocol that takes precedence. Server names apply beside opened TLS. */
function displaces(other: Grant, { kind }: Grant): other is Grant & { kind: keyof typeof NAMES } {
  if (other.kind === 'open' || (other.kind === 'opened' && kind === 'tls')) return false;
  return KINDS.indexOf(other.kind) < KINDS.indexOf(kind);
}

/** Whether the other allows all requests of a grant, so that the grant is in vain or denies nothing. */
function lifts(other: Grant, grant: Grant): boolean {
  if (grant.allowsAll && doesMore(grant)) return false;
  if (other.kind === 'open') return true;
  const allowsMore = other.kind === grant.kind && other.allowsAll && !grant.allowsAll;
  if (grant.kind !== 'opened') return allowsMore;
  return (allowsMore || other.kind === 'tls') && includesName(grantNames(other), grantNames(grant));
}

/** What a grant does to TLS and headers stays in force beside a plain allow. */
function doesMore({ terminatingTLS, originatingTLS, rules }: Grant): boolean {
  return (terminatingTLS ?? originatingTLS) !== undefined || (rules?.http ?? []).some(hasMismatch);
}
