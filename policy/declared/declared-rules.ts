/**
 * Lets users write policy without a policy file. It checks the container labels `weir.ingress` and `weir.egress`, and
 * the network options of the same names, and turns them into rules. Their value is a list of "items", such as
 * `web:8080/tcp`. That item in `weir.ingress` becomes a rule that selects the containers with exactly this label, and
 * allows TCP port 8080 from the Compose service, Swarm service or container named `web`.
 *
 * Such rules must apply to a container's first packet, and they should need no storage. So the label itself is part of
 * the container's identity, and the rules are a function of these labels (`DeclaredRules.of`). Each rule selects its
 * containers by the label that it comes from.
 *
 * Some sources can only restrict: a network, an image, a guest (network/endpoint/guests.ts), and in the mode `narrow`
 * the container itself. Their rules get a `layer`, the name of the source. A connection must be allowed by each layer
 * in addition to the ordinary rules.
 */
import { describeError, UserError } from '../../base/core/index.ts';
import { NETWORK_LABEL, parseLabel } from '../../base/identity/index.ts';
import { entityRefusal } from '../own-entities.ts';
import { RequestWarnings } from '../report/request-warnings.ts';
import { compile } from '../resolve/compile.ts';
import type { Direction } from '../resolve/entry.ts';
import { selectorName } from '../resolve/dns-name.ts';
import { METADATA } from '../resolve/metadata-addresses.ts';
import type { EgressItem, IngressItem, Rule } from '../rule.ts';
import { ALLOW_LABEL } from './allows.ts';
import { PLACE_LABEL, placeRules, withQuicDenials } from './denied-places.ts';
import {
  checkDenials,
  DENY_KEY,
  DENY_LABEL,
  denyRules,
  ineffectiveDenials,
  narrowDenials,
} from './egress-deny.ts';
import { isTooLarge, isTooLargeWhenSplit } from './image-limit.ts';
import { LEARN_ITEM, rulesOfUnwanted, withoutCostlyUnwanted } from './implied-rules.ts';
import { invalidItem } from './invalid-item.ts';
import { respellItem } from './item-spelling.ts';
import { checkRuleKeys } from './label-keys.ts';
import { ORIGIN } from './origin.ts';
import { doubtAbout, explain, rejectMistake } from './peer-mistakes.ts';
import { parseItem, type PeerItem, STACK_LABEL, withBothMeanings } from './peer-text.ts';
import { isPreset, parsePresetCall, Presets, presetsIn } from './presets.ts';
import { splitItems } from './request-text.ts';
import { checkedEgressItems, containerItems, egressItem, egressItems, ingressItem } from './rule-items.ts';
import {
  ENDED_LABEL,
  ENDED_RULE,
  INSPECT_KEY,
  INSPECT_LABEL,
  ONLY_LABELS,
  ONLY_LABELS_RULE,
  parseExemptNames,
} from './sandbox-labels.ts';
import { SECRET_LABEL } from './secret-label.ts';

/** Keys of the labels and of the network options. */
export const POLICY_KEYS = { ingress: 'weir.ingress', egress: 'weir.egress' } as const;

/**
 * The setting `policy-labels`. With `narrow`, labels can only restrict what is allowed without them. With `off`,
 * `weir.ingress`, `weir.egress` and `weir.egress-deny` of containers yield no rules.
 */
export type PolicyLabelsMode = 'off' | 'narrow' | 'on';

/** The built-in rules that deny the clouds' metadata services. resolve/metadata.ts makes exceptions to them. */
const DENY_METADATA = METADATA.map((cidr): Rule => {
  return {
    labels: [`${ORIGIN}=--cloud-metadata deny`],
    endpointSelector: {},
    egressDeny: [{ toCIDR: [cidr] }],
    enableDefaultDeny: { egress: false },
    isDefault: true,
  };
});

export interface DeclaredSources {
  mode: PolicyLabelsMode;
  /** Whether containers reach the metadata services of clouds only if a rule contains the address. */
  deniesMetadata?: boolean;
  /** Whether DNS names also restrict server names on port 443, and hosts on port 80. That needs the proxy. */
  checksServerNames?: boolean;
  /** Returns the policy options of a network. */
  optionsOf(network: string): PolicyTexts;
  /** Returns the items of `weir allow` for a value of its identity label. */
  allowsOf?(value: string): readonly string[] | undefined;
  /** Returns the patterns of the names that a secret is for; undefined if this host does not have it. */
  namesOfSecret?(secret: string): readonly string[] | undefined;
  /** The presets that items can name. Default: none. */
  presets?: Presets | undefined;
}

/** The rules of one container or network, as text. */
export type PolicyTexts = Partial<Record<Direction, string>>;

const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];
const NO_PRESETS = new Presets();
/**
 * The items of a list that allows nothing. `itemsOrNone` returns this same array for an invalid list, so callers
 * recognize that case with `===`.
 */
const NONE: PeerItem[] = [{ entity: 'none' }];
/** Keys of the identity labels for rules that may come from the image of a container. */
const IMAGE_LABELS = { ingress: 'weir:image-ingress', egress: 'weir:image-egress' } as const;
const IMAGE_LAYER = 'labels';
/** Keys of the identity labels for the rules of guests: containers that use another container's network namespace. */
const GUEST_LABELS = { ingress: 'weir:guest-ingress', egress: 'weir:guest-egress' } as const;

export function isPolicyKey(key: string): boolean {
  return DIRECTIONS.some((direction) => key === POLICY_KEYS[direction]);
}

/** Returns the identity labels for rules that may come from the image of a container. */
export function imageRuleLabels(texts: PolicyTexts): string[] {
  return DIRECTIONS.flatMap((direction) => {
    const text = texts[direction];
    return text === undefined ? [] : [`${IMAGE_LABELS[direction]}=${text}`];
  });
}

/** Returns the identity label with which a guest's list restricts the endpoint that the guest shares. */
export function guestRuleLabel(direction: Direction, text: string): string {
  return `${GUEST_LABELS[direction]}=${text}`;
}

/** Returns the policy labels of a container. */
export function readPolicyTexts(labels: Readonly<Record<string, string>>): PolicyTexts {
  const texts = DIRECTIONS.map((direction) => [direction, labels[POLICY_KEYS[direction]]] as const);
  return Object.fromEntries(texts.filter(([, text]) => text !== undefined));
}

/** Checks the labels of a container. A misspelt key is an error too, because the container would have no rules. */
export function checkPolicyLabels(labels: Readonly<Record<string, string>>, presets?: Presets): void {
  checkRuleKeys(labels);
  checkDenials(labels[DENY_KEY] ?? '');
  checkPolicyTexts(readPolicyTexts(labels), 'label', presets);
}

/**
 * Checks lists of items. Throws UserError POLICY_LABEL_INVALID for the first error, with its position. `what` is "label"
 * or "option". Without `presets`, every preset name is accepted.
 */
export function checkPolicyTexts(texts: PolicyTexts, what: string, presets?: Presets): void {
  for (const direction of DIRECTIONS) {
    const text = texts[direction];
    if (text === undefined) continue;
    checkItems(text, direction, locationIn(`${what} ${POLICY_KEYS[direction]}`), presets);
  }
}

/** Checks one list, as `checkPolicyTexts` does. The message of an error starts with what `location` returns. */
export function checkItems(
  text: string,
  direction: Direction,
  location: ItemLocation,
  presets?: Presets,
): void {
  mapItems(text, location, (item) => {
    if (isPreset(item)) presets?.expand(parsePresetCall(item, direction));
    else rejectMistake(item);
    return parseEntry(item, direction);
  });
}

/** Describes where the user has written an item, such as "label weir.egress, entry 2". Positions start at 1. */
type ItemLocation = (position: number) => string;

function locationIn(list: string): ItemLocation {
  return (position) => `${list}, entry ${position}`;
}

/** Checks a list that can only restrict, as `checkPolicyTexts` does. It also refuses one that is too large for that. */
export function checkRestriction(direction: Direction, text: string, what: string, presets?: Presets): void {
  checkPolicyTexts({ [direction]: text }, what, presets);
  if (isTooLarge(itemsOrNone(text, direction, { presets })))
    throw invalidItem(
      `${what} ${POLICY_KEYS[direction]} has too many peers and ports`,
      'write a policy instead',
    );
}

/** Returns a line for each item in the labels of a container that is valid, but probably means something else. */
export function doubtsAbout(labels: Readonly<Record<string, string>>): string[] {
  if ([POLICY_KEYS.ingress, POLICY_KEYS.egress, DENY_KEY].every((key) => labels[key] === undefined))
    return [];
  const ofLists = DIRECTIONS.flatMap((direction) => {
    const text = labels[POLICY_KEYS[direction]] ?? '';
    const doubts = splitItems(text).flatMap((item) => doubtAbout(item) ?? []);
    return [...doubts, ...requestDoubts(text, direction)].map(
      (doubt) => `label ${POLICY_KEYS[direction]}: ${doubt}`,
    );
  });
  const names = itemsOrNone(labels[POLICY_KEYS.egress] ?? 'world', 'egress').flatMap(({ name, entity }) => {
    if (entity === 'world' || entity === 'internet' || entity === 'all') return '*';
    return name === undefined ? [] : selectorName(name);
  });
  const denied = labels[DENY_KEY] ?? '';
  const narrow = [...narrowDenials(denied, names), ...ineffectiveDenials(denied)];
  return [...ofLists, ...narrow.map((doubt) => `label ${DENY_KEY}: ${doubt}`)];
}

function requestDoubts(text: string, direction: Direction): string[] {
  if (text === '') return [];
  const items = itemsOrNone(text, direction);
  if (!items.some(({ toPorts }) => toPorts?.[0]?.rules)) return [];
  const policy = compile([ruleOfTexts({}, { [direction]: text })]);
  return policy.rules.flatMap((rule) => new RequestWarnings(policy).check(rule, []));
}

/**
 * Derives the rules for the labels of an identity. Returns the same objects for the same texts. A text that is not valid,
 * or too large for an image, denies everything in its direction.
 */
export class DeclaredRules {
  readonly #sources: DeclaredSources;
  readonly #cache = new Map<string, Rule | Rule[]>();

  constructor(sources: DeclaredSources) {
    this.#sources = sources;
  }

  /** Returns all rules that the labels of one identity declare, and the built-in ones. */
  of(labels: readonly string[]): Rule[] {
    const metadata = this.#sources.deniesMetadata === true ? DENY_METADATA : [];
    const stack = labels.find((text) => text.startsWith(`${STACK_LABEL}=`))?.slice(STACK_LABEL.length + 1);
    return withoutCostlyUnwanted([
      ...metadata,
      ...labels.flatMap((text) => this.#ofLabel(text, stack)),
      ...this.#ofAllows(labels, stack),
    ]);
  }

  /**
   * Returns the rules for `weir allow`: the container's own `weir.egress` with the added items. If its image has such a
   * label too, a second rule adds the items to that layer.
   */
  #ofAllows(labels: readonly string[], stack: string | undefined): Rule[] {
    const valueOf = (key: string): string | undefined =>
      labels.find((text) => text.startsWith(`${key}=`))?.slice(key.length + 1);
    const [value, { mode }] = [valueOf(ALLOW_LABEL), this.#sources];
    const items = value === undefined ? undefined : this.#sources.allowsOf?.(value);
    if (value === undefined || items === undefined || mode === 'off') return [];
    // The new rule repeats the items of the container's `weir.egress`, and so replaces the rule for that label
    // (resolve/additions.ts).
    const addition = (layer: string | undefined, egressText = ''): Rule[] => {
      const [repeated, isValid] = [splitItems(egressText), itemsOrNone(egressText, 'egress') !== NONE];
      const text = [...(isValid ? repeated : []), ...items].join('\n') || 'none';
      const adds = isValid ? { repeats: originLabel(POLICY_KEYS.egress, egressText) } : {};
      return this.#rules({
        direction: 'egress',
        label: ALLOW_LABEL,
        value,
        text,
        layer,
        stack,
        addition: adds,
      });
    };
    const ofImage = valueOf(IMAGE_LABELS.egress) === undefined ? [] : addition(IMAGE_LAYER);
    const containerEgress = valueOf(`container:${POLICY_KEYS.egress}`);
    return [...addition(this.#ownLayer, containerEgress), ...ofImage];
  }

  /** The layer of a container's own lists. It is not that of its image, because the allows of one layer add up. */
  get #ownLayer(): string | undefined {
    return this.#sources.mode === 'narrow' ? 'container' : undefined;
  }

  #ofLabel(text: string, stack: string | undefined): Rule[] {
    const { source, key, value } = parseLabel(text);
    const label = `${source}:${key}`;
    if (label === NETWORK_LABEL) return this.#ofNetwork(value);
    if (label === SECRET_LABEL) return [this.#ofSecret(value)];
    if (label === INSPECT_LABEL) return [this.#ofInspection(value)];
    // In the other modes, labels cannot allow anything, so they cannot replace the imported rules.
    if (label === ONLY_LABELS) return this.#sources.mode === 'on' ? [ONLY_LABELS_RULE] : [];
    if (label === ENDED_LABEL) return [ENDED_RULE];
    return this.#sources.mode === 'off' ? [] : this.#ofList(label, value, stack);
  }

  /** Returns the rules for a label with a list of peers; none for other labels. */
  #ofList(label: string, value: string, stack: string | undefined): Rule[] {
    if (label === DENY_LABEL)
      return this.#cached({ deny: value, stack }, () => withQuicDenials(denyRules(value, stack)));
    if (label === PLACE_LABEL) return this.#cached({ place: value }, () => placeRules(value));
    const ofGuest = DIRECTIONS.find((each) => label === GUEST_LABELS[each]);
    if (ofGuest !== undefined)
      return this.#rules({ direction: ofGuest, label, value, text: value, layer: `guest ${value}`, stack });
    const declared = DIRECTIONS.find((each) => label === `container:${POLICY_KEYS[each]}`);
    const direction = declared ?? DIRECTIONS.find((each) => label === IMAGE_LABELS[each]);
    if (direction === undefined) return [];
    const layer = declared === undefined ? IMAGE_LAYER : this.#ownLayer;
    return this.#rules({ direction, label, value, text: value, layer, stack });
  }

  #ofNetwork(network: string): Rule[] {
    const texts = this.#sources.optionsOf(network);
    return DIRECTIONS.flatMap((direction) => {
      const text = texts[direction];
      const layer = `network ${network}`;
      return text === undefined
        ? []
        : this.#rules({ direction, label: NETWORK_LABEL, value: network, text, layer });
    });
  }

  /**
   * Returns the rule for a secret. A missing secret gets one too, so that its names' addresses are known as soon as it
   * is set.
   */
  #ofSecret(name: string): Rule {
    const secret = { name, names: [...(this.#sources.namesOfSecret?.(name) ?? [])] };
    return this.#cached(secret, () => ({
      labels: [`${ORIGIN}=weir.secrets=${name}`],
      endpointSelector: { matchLabels: { [SECRET_LABEL]: name } },
      secret,
    }));
  }

  #ofInspection(value: string): Rule {
    return this.#cached({ inspect: value }, () => ({
      labels: [`${ORIGIN}=${INSPECT_KEY}=${value}`],
      endpointSelector: { matchLabels: { [INSPECT_LABEL]: value } },
      inspect: { except: parseExemptNames(value) },
    }));
  }

  #rules(declaration: Declaration): Rule[] {
    const { checksServerNames = false, presets } = this.#sources;
    // The contents of the presets are part of the cache key, so that an edited preset yields new rules.
    const calls = declaration.text.includes('@') ? splitItems(declaration.text).filter(isPreset) : [];
    const contents = calls.map((item) => presets?.textsOf(item));
    return this.#cached([declaration, checksServerNames, contents], () =>
      declaredRules({ ...declaration, presets }, checksServerNames),
    );
  }

  #cached<Result extends Rule | Rule[]>(source: object, derive: () => Result): Result {
    const key = JSON.stringify(source);
    if (!this.#cache.has(key)) this.#cache.set(key, derive());
    return this.#cache.get(key) as Result;
  }
}

/** What the items of a list can refer to. */
interface Scope {
  /** The Swarm stack of the endpoints. */
  stack?: string | undefined;
  presets?: Presets | undefined;
}

interface Declaration extends Scope {
  direction: Direction;
  /** Key and value of the label that selects the endpoints. */
  label: string;
  value: string;
  /** The list of peers. */
  text: string;
  /** The name of the restricting source, as in `Rule.layer`; undefined if the list can allow more than other rules do. */
  layer: string | undefined;
  addition?: NonNullable<Rule['addition']>;
}

/** Returns the rule for a list, and after it those that its items imply. */
function declaredRules(declaration: Declaration, checksServerNames: boolean): Rule[] {
  const { direction, text, presets = NO_PRESETS } = declaration;
  const rule = declaredRule(declaration, checksServerNames);
  if (direction === 'ingress' || itemsOrNone(text, direction, declaration) === NONE) return [rule];
  const items = splitItems(text);
  const allowing = (other: string): Rule => {
    const { egress = [] } = declaredRule({ ...declaration, text: other }, checksServerNames);
    return { ...rule, egress };
  };
  return [
    rule,
    ...(items.includes(LEARN_ITEM) ? [{ ...allowing('*'), isLearning: true as const }] : []),
    ...rulesOfUnwanted(items, presets, allowing),
  ];
}

function declaredRule(declaration: Declaration, checksServerNames: boolean): Rule {
  const { direction, label, value, text, layer, stack, addition } = declaration;
  const isOfGuest = label === GUEST_LABELS[direction];
  const owner = label === NETWORK_LABEL ? `${layer} ` : isOfGuest ? 'guest ' : '';
  const origin = owner + POLICY_KEYS[direction];
  const listed = itemsOrNone(text, direction, declaration).map(withBothMeanings);
  const presets = presetsIn(text);
  // A guest's list may come from its image, so it has the same size limit.
  const isOfImage = isOfGuest || label === IMAGE_LABELS[direction];
  const items = isOfImage && isTooLarge(listed) ? NONE : listed;
  const egress = (list: readonly PeerItem[]): EgressItem[] => {
    const checked = checksServerNames ? checkedEgressItems(list) : undefined;
    // If the checks make an image's list too large, omit them: the image could have had no list at all.
    return checked === undefined || (isOfImage && isTooLargeWhenSplit(checked)) ? egressItems(list) : checked;
  };
  return {
    labels: [originLabel(origin, text), ...(addition ? [`${ORIGIN}=weir allow`] : [])],
    endpointSelector: {
      matchLabels: { [label]: value, ...(stack !== undefined && { [STACK_LABEL]: stack }) },
    },
    ...(direction === 'ingress'
      ? { ingress: items.map(ingressItem) }
      : { egress: [...egress(items), ...containerItems(items).map(egressItem)] }),
    ...(layer !== undefined && { layer }),
    ...(addition && { addition }),
    ...(presets.length > 0 && { presets }),
  };
}

/**
 * Returns the label that records where a rule comes from, such as `weir:from=weir.egress=db:5432`. It is always one line.
 */
function originLabel(origin: string, text: string): string {
  return `${ORIGIN}=${origin}=${/[\r\n]/.test(text) ? splitItems(text).join(', ') : text}`;
}

/** Returns a rule for the containers with these labels. Throws UserError POLICY_LABEL_INVALID. */
export function ruleOfTexts(matchLabels: Record<string, string>, { ingress, egress }: PolicyTexts): Rule {
  return {
    endpointSelector: { matchLabels },
    ...(ingress !== undefined && { ingress: parseItems(ingress, 'label', 'ingress').map(ingressItem) }),
    ...(egress !== undefined && { egress: egressItems(parseItems(egress, 'label', 'egress')) }),
  };
}

/** Returns the items that deny the entries of a list. Unlike those of `ruleOfTexts`, they say nothing on DNS queries. */
export function denialsOfText(text: string, direction: Direction): EgressItem[] {
  return parseItems(text, 'label', direction).map(direction === 'egress' ? egressItem : ingressItem);
}

/**
 * Returns the items of an ingress list in the syntax of `weir.ingress`. Throws UserError POLICY_LABEL_INVALID. It serves
 * the host firewall, where `@NAME` is a set of addresses and not a preset. `where` starts an error's message, and `check`
 * can refuse an item by throwing.
 */
export function ingressOfText(text: string, where: string, check: (item: PeerItem) => void): IngressItem[] {
  return mapItems(text, locationIn(where), (item) => {
    rejectMistake(item);
    const [, set, ports] = /^@([a-z\d][\w.-]{0,62})([:/\s].*)?$/i.exec(item) ?? [];
    // `world` is only a stand-in for the set, so that the ordinary parser reads the ports.
    const { entity: _, ...ofPorts }: PeerItem = set === undefined ? {} : parseItem(`world${ports ?? ''}`);
    const items = set === undefined ? [parseEntry(item, 'ingress')].flat() : [{ set, ...ofPorts }];
    items.forEach(check);
    return items;
  }).map(ingressItem);
}

function itemsOrNone(text: string, direction: Direction, scope?: Scope): PeerItem[] {
  try {
    return parseItems(text, 'label', direction, scope);
  } catch {
    return NONE;
  }
}

function parseItems(text: string, where: string, direction: Direction, scope?: Scope): PeerItem[] {
  return mapItems(text, locationIn(where), (item) => parseEntry(item, direction, scope));
}

/** Parses one entry of a list. A preset yields several items. */
function parseEntry(
  text: string,
  direction: Direction,
  { stack, presets = NO_PRESETS }: Scope = {},
): PeerItem | PeerItem[] {
  if (isPreset(text)) return presets.itemsOf(parsePresetCall(text, direction));
  // `* learn` gets a rule of its own in `declaredRules`, so it allows nothing here.
  if (text === LEARN_ITEM && direction === 'egress') return NONE;
  if (text === '') throw invalidItem('is empty', 'write PEER:PORT, or none to deny everything');
  const item = parseItem(text, stack);
  const refusal = entityRefusal(item.entity, direction, item);
  if (refusal !== undefined) throw invalidItem(...refusal);
  if (item.name === undefined || direction === 'egress') return item;
  throw invalidItem(
    'a DNS name is possible in weir.egress only',
    'write a service, a container or an address; weir:name=NAME for a container with a dot',
  );
}

/** Parses each item of a list. An error gets the position of the item, and its likely cause. */
function mapItems(
  text: string,
  location: ItemLocation,
  parse: (item: string) => PeerItem | PeerItem[],
): PeerItem[] {
  const items = splitItems(text);
  return (items.length === 0 ? [''] : items).flatMap((item, at) => {
    try {
      return parse(item);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      const { message, hint = describeError(error) } = explain(item, items.slice(0, at)) ?? error;
      const meant = respellItem(item);
      throw invalidItem(
        `${location(at + 1)} ${JSON.stringify(item)}: ${message}`,
        meant ? `write ${meant}` : hint,
      );
    }
  });
}
