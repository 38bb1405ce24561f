/** Finds rules on requests that do not do what they seem to. */
import { sharesTcpPort } from '../parse/ports.ts';
import { requestKindOf, requestKindsOf } from '../requests/kinds.ts';
import type { CompiledPolicy, CompiledRule } from '../resolve/compile.ts';
import type { Direction } from '../resolve/entry.ts';
import type { Peer } from '../resolve/isolation.ts';
import { RuleIndex } from '../resolve/rule-index.ts';
import { matchingPeer } from '../resolve/selector.ts';
import type { EgressItem, IngressItem, PortRule, PortSpec } from '../rule.ts';
import { httpMistakesOf } from './http-mistakes.ts';
import { includesPeerOf } from './shared-peer.ts';

/** On one port and peer, the first of these applies. `open` is without rules on requests. */
const KINDS = ['open', 'http', 'kafka', 'tls'] as const;
const NAMES = { http: 'HTTP rules', kafka: 'Kafka rules', tls: 'server names' };
const EVERY_PORT: PortRule = { ports: [{ port: '0', protocol: 'ANY' }] };

/** What an item allows on some ports. */
interface Grant extends PortRule {
  owner: CompiledRule;
  direction: Direction;
  item: IngressItem & EgressItem;
  kind: (typeof KINDS)[number];
  /** It has the clause `{}`. */
  allowsAll: boolean;
}

export class RequestWarnings {
  readonly #rules: readonly CompiledRule[];
  readonly #bySubject = new Map<Peer, Grant[]>();

  constructor({ rules }: CompiledPolicy) {
    this.#rules = rules;
  }

  /** Returns lines that continue "The rule …". `subjects` are the identities that it selects. */
  check(rule: CompiledRule, subjects: readonly Peer[]): string[] {
    if (requestKindsOf([rule.rule]).size === 0) return [];
    const own = grantsOf(rule);
    const peers = subjects.length === 0 ? [matchingPeer(rule.rule.endpointSelector)] : subjects;
    const lists = [own, ...peers.map((peer) => this.#grantsFor(peer))];
    const warnings = own.flatMap((grant) => [
      ...(grant.rules?.http ?? []).flatMap(httpMistakesOf),
      ...overridden(grant, lists),
    ]);
    return [...new Set(warnings)];
  }

  #grantsFor(subject: Peer): Grant[] {
    const grants =
      this.#bySubject.get(subject) ?? RuleIndex.of(this.#rules).selecting(subject).flatMap(grantsOf);
    this.#bySubject.set(subject, grants);
    return grants;
  }
}

function grantsOf(owner: CompiledRule): Grant[] {
  return (['ingress', 'egress'] as const).flatMap((direction) =>
    (owner.rule[direction] ?? []).flatMap((item) =>
      (item.toPorts?.length || item.icmps?.length ? (item.toPorts ?? []) : [EVERY_PORT]).map(
        (ports): Grant => {
          const clauses = ports.rules?.http ?? ports.rules?.kafka ?? [];
          const allowsAll = clauses.some((clause) => Object.keys(clause).length === 0);
          return { ...ports, owner, direction, item, kind: requestKindOf(ports) ?? 'open', allowsAll };
        },
      ),
    ),
  );
}

function overridden(grant: Grant, lists: readonly Grant[][]): string[] {
  if (grant.kind === 'open') return [];
  for (const list of lists) {
    const other = list.find((each) => overrides(each, grant));
    if (other === undefined) continue;
    const port = grant.ports.find((each) => sharesTcpPort([each], other.ports));
    const subject = `its ${NAMES[grant.kind]} for ${grant.direction} on port ${portText(port)}`;
    const who =
      other.owner.number === grant.owner.number ? 'another of its items' : `rule ${other.owner.number}`;
    const cause =
      other.kind === 'open' || other.kind === grant.kind
        ? 'allows all requests'
        : `has ${NAMES[other.kind]}, which take precedence`;
    return [`${subject} have no effect on peers for which ${who} ${cause}`];
  }
  return [];
}

function overrides(other: Grant, grant: Grant): boolean {
  const isStronger =
    other.kind === grant.kind
      ? other.allowsAll && !grant.allowsAll
      : KINDS.indexOf(other.kind) < KINDS.indexOf(grant.kind);
  if (!isStronger || other.direction !== grant.direction) return false;
  if (other.owner.rule.layer !== grant.owner.rule.layer || !sharesTcpPort(other.ports, grant.ports))
    return false;
  // Allowing everything to some of the peers is a usual exception. Two kinds for any peer are a mistake.
  const isConflict = other.kind !== 'open' && other.kind !== grant.kind;
  return includesPeerOf(other.item, grant.item) || (isConflict && includesPeerOf(grant.item, other.item));
}

function portText(spec: PortSpec | undefined): string {
  return [spec?.port, spec?.endPort].filter((each) => each !== undefined).join('-');
}
