/**
 * Writes the rules of slots as HAProxy's maps of patterns.
 *
 * A request takes one step for each layer, first those of egress. A step looks up the request's key, which starts with
 * the number of the step and the ID of the slot's rules. Other rules have another ID, and a request looks it up once, so
 * all its steps belong to the same rules while the maps change.
 */
import {
  allowsEveryRequest,
  type Clause,
  type Denials,
  type Direction,
  hasRequest,
  type HttpRule,
  passesOtherProtocols,
  patternToPcre,
} from '../../../policy/index.ts';
import type { Site, Slot, SlotSide } from '../engine.ts';
import { secretClauses, type Sides } from '../secret-headers.ts';
import { HTTP_RULER, httpBranch, httpPattern, serverNameBranch } from './branch.ts';
import { changeLines } from './changes.ts';
import { type Branch, combine } from './combine.ts';
import { denialPatterns } from './denials.ts';
import { WANTS_QUERY } from './graphql.ts';
import { pemDigest } from './pem.ts';

export const MAX_LAYERS = 4;
/** Slots share maps, because each map needs a frontend, which needs memory. */
export const MAP_COUNTS = { http: 16, tls: 16 };
export type HaproxyKind = keyof typeof MAP_COUNTS;
/** The ID of each slot's rules. */
export const SLOTS_MAP = 'slots.map';

/**
 * The first letter of a step's result. `open` also allows the request, and says that no enforced rule restricts more
 * than its host. `suggest` also denies it, and says that an item of `weir.egress` could allow it.
 * The rest is for the record: verdict, direction, rule, and the part of the ruler that is added to the rule.
 */
export const ACTION = { allow: 'A', open: 'O', next: 'N', deny: 'D', suggest: 'S' };
/** What the key starts with if a connection in a TLS slot has another protocol. */
export const OTHER_PROTOCOL = 'o';
const DIRECTIONS = ['egress', 'ingress'] as const;
/** Work of PCRE for each branch, up to ten. A pattern that needs more does not match. */
const MATCH_LIMIT = 100_000;
/** Length of a pattern of hosts that surely fits into a line. */
const MAX_HOSTS = 8000;

export interface SlotLines {
  /** Follows from the rules. A key starts with `s` and this ID. */
  id: string;
  /** Lines with clauses. */
  matches: string[];
  /** Lines for the requests that match no clause. They come last in the map, where they slow no other request. */
  defaults: string[];
  problems: string[];
}

interface Step {
  direction: Direction;
  isAudited: boolean;
  branches: Branch[];
  /** The rule that allows the requests that match no branch. */
  otherwise?: number | undefined;
  /** It restricts only the host. */
  isOfHosts?: boolean;
  /** A pattern for the start of the keys whose denial a further item of `weir.egress` would lift. */
  suggestFor?: string | undefined;
  /** Set for the step of `weir.egress-deny`, which has no branches. */
  denied?: Denials;
}

export function mapName(kind: HaproxyKind, slot: number): string {
  return `${kind}${slot % MAP_COUNTS[kind]}.map`;
}

export function slotLines(slot: Slot): SlotLines {
  const id = `${slot.number}-${pemDigest(JSON.stringify([slot.egress, slot.ingress]))}`;
  const lines = linesOfSides(id, slot, slot.kind === 'http');
  if (slot.kind === 'tls') lines.defaults.push(...otherProtocolLines(id, slot));
  return lines;
}

export function linesOfSides(id: string, sides: Sides & Partial<Site>, isHttp = true): SlotLines {
  const lines: SlotLines = { id, matches: [], defaults: [], problems: [] };
  const steps = DIRECTIONS.flatMap((direction) => {
    const side = sides[direction];
    return side === undefined ? [] : [...denyingSteps(side), ...sideSteps(side, direction, lines.problems)];
  });
  if (steps.length === 0 && sides.names !== undefined)
    steps.push({ direction: 'egress', isAudited: false, branches: [], otherwise: 0 });
  const isOpen = steps.every((step) => step.isAudited || step.otherwise !== undefined || step.isOfHosts);
  const changes = changeLines(`s${id}`, sides, sides.headers);
  for (const [at, step] of steps.entries()) {
    const last = changes.mark + (isOpen ? ACTION.open : ACTION.allow);
    (step.denied ? addDenyingStep : addStep)(lines, step, {
      tag: String.raw`\A${at === 0 ? '' : at + 1}s${id}\n`,
      isHttp,
      action: at === steps.length - 1 ? last : ACTION.next,
    });
  }
  lines.defaults.push(...changes.lines, ...queryLines(id, sides));
  lines.problems.push(...changes.problems);
  return lines;
}

/** Returns the lines that find the requests whose body a clause needs. */
function queryLines(id: string, sides: Sides): string[] {
  const clauses = secretClauses(sides).filter(({ match }) => match.body === 'query');
  const branches = clauses.map(({ match: { body: _, ...match } }) => httpBranch({ rule: 0, match }));
  return combine(branches).patterns.map(
    ({ pattern }) => String.raw`\A${WANTS_QUERY}s${id}\n${httpPattern(pattern)} 1`,
  );
}

/** Without a line, other protocols than TLS pass and get no record. */
function otherProtocolLines(id: string, slot: Slot): string[] {
  const closed = DIRECTIONS.filter((each) => {
    const filter = slot[each]?.filter;
    return filter?.kind === 'tls' && !passesOtherProtocols(filter);
  });
  const enforced = closed.find((each) => slot[each]?.isAudited === false);
  const result = enforced === undefined ? `${ACTION.allow}u` : `${ACTION.deny}d`;
  const side = enforced ?? closed[0];
  const rule = (side && slot[side]?.filter.layers[0]?.[0]?.rule) ?? 0;
  return side === undefined
    ? []
    : [String.raw`\A${OTHER_PROTOCOL}s${id}\n ${result}${side.slice(0, 1)}${rule}`];
}

function denyingSteps({ filter: { denied }, isAudited }: SlotSide): Step[] {
  const isOfHosts = denied?.every(({ match }) => !hasRequest(match)) === true;
  return denied === undefined ? [] : [{ direction: 'egress', isAudited, branches: [], denied, isOfHosts }];
}

function sideSteps(
  { filter, isAudited, isLimited }: SlotSide,
  direction: Direction,
  problems: string[],
): Step[] {
  const side = { direction, isAudited };
  if (filter.layers.length === 0) return [{ ...side, branches: [], otherwise: 0 }];
  if (filter.kind === 'kafka') return [{ ...side, branches: [] }];
  const count = filter.layers.length + Number(filter.denied !== undefined);
  if (count > MAX_LAYERS) {
    problems.push(
      `${count} sets of ${direction} rules restrict the same requests, so all are denied; at most ${MAX_LAYERS} can`,
    );
    return [{ ...side, branches: [] }];
  }
  if (filter.kind === 'tls')
    return filter.layers.map((layer) => ({ ...side, branches: layer.map(serverNameBranch) }));
  return filter.layers.map((layer) => ({
    ...side,
    branches: layer.map((clause) => httpBranch(clause)),
    isOfHosts: layer.every(({ match }) => Object.keys(match).join() === 'host'),
    otherwise: layer.find((clause) => allowsEveryRequest([[clause]]))?.rule,
    suggestFor: direction === 'egress' && !isAudited && !isLimited ? knownHosts(layer) : undefined,
  }));
}

/** Another host than those of the rules may be no name of this server, and an item for it would not apply. */
function knownHosts(layer: readonly Clause<HttpRule>[]): string | undefined {
  if (layer.length === 0) return undefined;
  const hosts = new Set(layer.map(({ match }) => match.host));
  if (hosts.has(undefined)) return '';
  const pattern = Array.from(hosts, (host = '') => patternToPcre(host, true)).join('|');
  return pattern.length > MAX_HOSTS ? undefined : String.raw`(?:[^\n]*+\n){2}(?:${pattern})(?::\d+)?\n`;
}

interface StepPlace {
  /** The pattern for the first line of the key. */
  tag: string;
  isHttp: boolean;
  /** What follows if the step lets a request pass. */
  action: string;
}

function addDenyingStep(
  lines: SlotLines,
  { denied = [], isAudited }: Step,
  { tag, isHttp, action }: StepPlace,
): void {
  const { none, entries } = denialPatterns(denied, isHttp);
  const refusal = (rule: number, note = ''): string =>
    isAudited ? `${action}ue${rule}` : `${ACTION.deny}de${rule}${note}`;
  const start = `(*LIMIT_MATCH=${10 * MATCH_LIMIT})${tag}`;
  if (none === undefined)
    lines.problems.push(
      'the entries of a label weir.egress-deny are too large together, so they deny every request',
    );
  else
    lines.matches.push(
      `${start}${none} ${action}ae0`,
      ...entries.map(({ pattern, rule, note }) => `${start}${pattern} ${refusal(rule, note)}`),
    );
  lines.defaults.push(`${tag} ${refusal(denied[0]?.rule ?? 0)}`);
}

function addStep(
  lines: SlotLines,
  { direction, isAudited, branches, otherwise, suggestFor }: Step,
  { tag, isHttp, action }: StepPlace,
): void {
  const side = direction.slice(0, 1);
  const { patterns, tooLarge } = combine(branches);
  for (const { pattern, firstRule, count } of patterns) {
    const limit = `(*LIMIT_MATCH=${MATCH_LIMIT * Math.min(count, 10)})`;
    const [whole, ruler] = isHttp ? [httpPattern(pattern), HTTP_RULER] : [pattern, 1];
    lines.matches.push(`${limit}${tag}${whole} ${action}a${side}${firstRule}\\${ruler}`);
  }
  for (const { rule } of tooLarge)
    lines.problems.push(
      `an entry of rule ${rule} allows nothing, because its patterns are too large together`,
    );
  const refusal = `${isAudited ? `${action}u` : `${ACTION.deny}d`}${side}${branches[0]?.rule ?? 0}`;
  if (suggestFor !== undefined && otherwise === undefined)
    lines.defaults.push(`${tag}${suggestFor} ${ACTION.suggest}${refusal.slice(1)}`);
  lines.defaults.push(`${tag} ${otherwise === undefined ? refusal : `${action}a${side}${otherwise}`}`);
}

/** Returns the lines of every map by its name. */
export function joinMaps(slots: ReadonlyMap<Slot, SlotLines>): Map<string, string[]> {
  const maps = new Map<string, string[]>();
  for (const kind of ['http', 'tls'] as const)
    for (let at = 0; at < MAP_COUNTS[kind]; at++) maps.set(mapName(kind, at), []);
  for (const part of ['matches', 'defaults'] as const)
    for (const [{ kind, number }, lines] of slots)
      if (kind !== 'kafka') maps.get(mapName(kind, number))?.push(...lines[part]);
  return maps.set(
    SLOTS_MAP,
    Array.from(slots, ([{ number }, { id }]) => `${number} ${id}`),
  );
}
