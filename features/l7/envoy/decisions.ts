/**
 * Translates weir's L7 rules into a form that Envoy can evaluate, and from which the agent can tell which rule has
 * allowed or denied a request. This is for hosts with `proxy-engine: envoy`.
 *
 * The input is a slot, with the rules of two "sides", the client (egress) and the server (ingress). A side has a
 * "layer" for each source of rules, such as the container or its network. A request must match one "clause"
 * (alternative, such as `GET /a`) of each layer. A side in audit mode only reports what it would deny.
 *
 * The output is a list of "decisions": conditions whose names contain a verdict and a rule's number. Envoy takes the
 * first that matches, and logs its name. So the order is:
 * - Denials for what Envoy cannot enforce, such as DNS names whose TLS would have to be intercepted (decrypted).
 * - For each enforced layer, "denied" if none of its clauses matches.
 * - For each audited layer, "audited" if none of its clauses matches.
 * - "allowed" for each clause of one layer, which only serves to name the rule.
 */
import { type Clause, type Direction, type HttpRule, selectsName } from '../../../policy/index.ts';
import type { RequestRecord, Slot, SlotSide } from '../engine.ts';
import {
  all,
  ALWAYS,
  type Condition,
  httpCondition,
  IS_AMBIGUOUS,
  nameCondition,
  not,
  some,
} from './conditions.ts';
import {
  changedBy,
  DENIED_NAMES,
  INSIDE_TLS,
  refusalText,
  TLS_TO_SERVERS,
  unsupportedInHttp,
} from './unsupported.ts';

export type Verdict = Pick<RequestRecord, 'verdict' | 'direction' | 'rule'>;

export interface Decisions {
  list: [name: string, condition: Condition][];
  /** Warnings about the rules that Envoy cannot enforce, for the log and `weir status`. */
  problems: string[];
}

interface Layer {
  /** The number of the layer's first rule, which the record of a denial names. */
  first: number;
  clauses: Clause<Condition>[];
  /** Holds for the requests that pass this layer. */
  allows: Condition;
}

interface Side {
  direction: Direction;
  isAudited: boolean;
  layers: Layer[];
}

/** Matches the names of the decisions that let a request pass. */
export const PASSES = String.raw`\S+ (?:allowed|audited) .*`;

/**
 * Returns the name of a decision, such as `1.0000002 allowed egress 3`. It starts with the slot and the position `at`,
 * because Envoy tries decisions in the order of their names.
 */
function decisionName(slot: number, at: number, { verdict, direction, rule }: Verdict): string {
  return `${slot}.${String(at).padStart(7, '0')} ${verdict} ${direction} ${rule}`;
}

export function parseVerdict(name: string): Verdict | undefined {
  const [, verdict, direction, rule] = name.split(' ');
  return rule === undefined ? undefined : ({ verdict, direction, rule: Number(rule) } as Verdict);
}

export function slotDecisions(slot: Slot): Decisions {
  const problems: string[] = [];
  const sides = (['egress', 'ingress'] as const).flatMap((direction): Side[] => {
    const side = slot[direction];
    return side === undefined ? [] : [{ ...side, direction, layers: sideLayers(side, problems) }];
  });
  // An allowed request is reported with a rule of the last side: ingress, unless only egress has rules.
  const { direction = 'ingress', layers: [first] = [] } = sides.at(-1) ?? {};
  const allowing = first?.clauses ?? [{ rule: 0, match: ALWAYS }];
  const refused = [...unsupportedDenials(slot, problems), ...addressDenials(slot)];
  const list: [Verdict, Condition][] = [
    ...refused.map((condition): [Verdict, Condition] => [
      { verdict: 'denied', direction: sides[0]?.direction ?? direction, rule: 0 },
      condition,
    ]),
    ...sides.filter(({ isAudited }) => !isAudited).flatMap(sideDenials),
    ...sides.filter(({ isAudited }) => isAudited).flatMap(sideDenials),
    ...allowing.map(({ rule, match }): [Verdict, Condition] => [
      { verdict: 'allowed', direction, rule },
      match,
    ]),
  ];
  return {
    list: list.map(([verdict, when], at) => [decisionName(slot.number, at, verdict), when]),
    problems,
  };
}

function sideDenials({ direction, isAudited, layers }: Side): [Verdict, Condition][] {
  const verdict = isAudited ? 'audited' : 'denied';
  return layers.map(({ first, allows }) => [{ verdict, direction, rule: first }, not(allows)]);
}

/**
 * Returns the conditions for what Envoy cannot enforce: TLS in the proxy, and denied names. Audit mode refuses these
 * too.
 */
function unsupportedDenials(slot: Slot, problems: string[]): Condition[] {
  if (slot.origin !== undefined) {
    problems.push(`${refusalText(TLS_TO_SERVERS)}, so such a rule allows nothing`);
    return [ALWAYS];
  }
  if (slot.egress?.filter.denied !== undefined) {
    problems.push(`${refusalText(DENIED_NAMES)}, so they deny every request`);
    return [ALWAYS];
  }
  const names = interceptedIn(slot);
  if (names.length === 0) return [];
  return [names.includes('') ? ALWAYS : some(names.map(nameCondition))];
}

function interceptedIn({ sites = [], intercepted = [] }: Slot): string[] {
  return [...new Set([...intercepted, ...sites.flatMap((site) => site.names.map(({ name }) => name))])];
}

/** Returns a warning with all names and patterns that these slots would intercept, or undefined if there are none. */
export function refusedNamesIn(slots: readonly Slot[]): string | undefined {
  const all = [...new Set(slots.flatMap(interceptedIn))].toSorted();
  const patterns = all.filter((name) => name.includes('*'));
  const names = all
    .filter((name) => name.includes('*') || !patterns.some((pattern) => selectsName(pattern, name)))
    .map((name) => name || 'any name on a port with terminatingTLS');
  return names.length === 0 ? undefined : `${refusalText(INSIDE_TLS)}, so it refuses ${names.join(', ')}`;
}

/**
 * Returns the condition for connections to a server address that the slot does not allow. `passthroughTo`, if it is set,
 * lists the only addresses to which TLS may pass without interception.
 */
function addressDenials({ passthroughTo }: Slot): Condition[] {
  const isAt = (address: string): Condition => ({
    destination_ip: { address_prefix: address, prefix_len: address.includes(':') ? 128 : 32 },
  });
  return passthroughTo === undefined ? [] : [not(some(passthroughTo.map(isAt)))];
}

function sideLayers({ filter }: SlotSide, problems: string[]): Layer[] {
  if (filter.kind === 'http') return filter.layers.map((layer) => httpLayer(layer, problems));
  return filter.layers.map((layer) => {
    const clauses = layer.flatMap(({ rule, match }) =>
      typeof match === 'string' ? { rule, match: nameCondition(match) } : [],
    );
    return { first: layer[0]?.rule ?? 0, clauses, allows: some(clauses.map(({ match }) => match)) };
  });
}

/**
 * Translates one layer of HTTP rules. It leaves out the clauses that Envoy cannot enforce, and adds them to `problems`.
 */
function httpLayer(layer: readonly Clause<HttpRule>[], problems: string[]): Layer {
  const first = layer[0]?.rule ?? 0;
  const clauses = layer.flatMap(({ rule, match }) => {
    const what = unsupportedInHttp(match);
    if (what === undefined)
      return { rule, match: Object.keys(match).length === 0 ? ALWAYS : httpCondition(match) };
    problems.push(`${refusalText(what)}, so an entry of rule ${rule} allows nothing`);
    return [];
  });
  // A clause without any field allows every request, even one with several hosts.
  const allowAllAt = clauses.findIndex(({ match }) => match === ALWAYS);
  // Envoy cannot change headers here. A request that one clause would change must not pass unchanged through another
  // clause.
  const unchanged = layer
    .flatMap(({ match }) => changedBy(match) ?? [])
    .map((match) => not(httpCondition(match)));
  if (allowAllAt < 0)
    return {
      first,
      clauses,
      allows: all([withOneHost(some(clauses.map(({ match }) => match))), ...unchanged]),
    };
  const reachable = clauses
    .slice(0, allowAllAt + 1)
    .map(({ rule, match }) => ({ rule, match: match === ALWAYS ? match : withOneHost(match) }));
  return { first, clauses: reachable, allows: all(unchanged) };
}

/** Restricts a condition to the requests that have only one host. */
function withOneHost(condition: Condition): Condition {
  return all([condition, not(IS_AMBIGUOUS)]);
}
