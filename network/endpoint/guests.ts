/**
 * Makes the rules in a container's labels (`weir.ingress`, `weir.egress`) apply even if it uses the network namespace
 * of another container, as with `--network container:NAME`. Such a container is called a guest, and the other its
 * owner.
 *
 * No runtime calls weir for a guest, and its packets look like the owner's. So a guest's rules restrict the owner's
 * endpoints for as long as the guest exists. This file keeps these rules by owner. It also stores them, so that they
 * apply from the owner's first packet even if the runtime does not answer when the owner starts.
 */
import { isDeepStrictEqual } from 'node:util';
import { Listeners } from '../../base/core/index.ts';
import { guestRuleLabel, type PolicyTexts, readPolicyTexts } from '../../policy/index.ts';
import type { Container, Records } from './contract.ts';
import type { Labels } from './image-labels.ts';

const PREFIX = 'guests/';
const DIRECTIONS = ['ingress', 'egress'] as const;

/** A guest as its runtime lists it, running or not. */
export interface ListedGuest {
  id: string;
  name: string;
  /** ID of the container whose network it uses, which may be a guest too. */
  owner: string;
  /** Its labels, including those of its image, whose rules also restrict. */
  labels: Labels;
}

/** One label of a guest. */
export interface GuestRule {
  guest: { id: string; name: string };
  /** ID of the container that has the endpoints. */
  owner: string;
  direction: keyof PolicyTexts;
  text: string;
}

export class Guests {
  /** Called with the IDs of owners whose guests have changed. A listener resolves when their identities are updated. */
  readonly onChange = new Listeners<[owners: ReadonlySet<string>], Promise<void>>();
  readonly #records: Records;
  /** The rules by source: the name under which a runtime has listed its guests. */
  readonly #bySource = new Map<string, GuestRule[]>();
  /** The owners of changes that are not yet in force and stored, by source. */
  readonly #pending = new Map<string, Set<string>>();

  constructor(records: Records) {
    this.#records = records;
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#records.list(PREFIX))
      this.#bySource.set(key.slice(PREFIX.length), value as GuestRule[]);
  }

  all(): GuestRule[] {
    return [...this.#bySource.values()].flat();
  }

  /** Returns the rules of a container's guests. A rule that the container itself has with the same text is left out. */
  rulesOn({ id, labels, imageRules }: Container): GuestRule[] {
    const ownersRules = { ...imageRules, ...readPolicyTexts(labels) };
    return this.all().filter(({ owner, direction, text }) => owner === id && ownersRules[direction] !== text);
  }

  /**
   * Sets all guests of a runtime. Calls for one source must not overlap. After a rejection, call it again. `source`
   * identifies that runtime's list.
   */
  async replace(source: string, listed: readonly ListedGuest[]): Promise<void> {
    const [former, rules] = [this.#bySource.get(source) ?? [], guestRules(listed)];
    if (isDeepStrictEqual(former, rules) && !this.#pending.has(source)) return;
    const owners = this.#pending.get(source) ?? new Set();
    for (const { owner } of [...former, ...rules]) owners.add(owner);
    this.#pending.set(source, owners);
    this.#bySource.set(source, rules);
    await Promise.all(this.onChange.emit(owners));
    await (rules.length > 0
      ? this.#records.put(PREFIX + source, rules)
      : this.#records.delete(PREFIX + source));
    this.#pending.delete(source);
  }
}

/** Returns the identity labels for these rules. */
export function guestLabels(rules: readonly GuestRule[]): string[] {
  return [...new Set(rules.map(({ direction, text }) => guestRuleLabel(direction, text)))];
}

function guestRules(listed: readonly ListedGuest[]): GuestRule[] {
  const owners = new Map(listed.map(({ id, owner }) => [id, owner]));
  const sorted = listed.toSorted((a, b) => a.id.localeCompare(b.id));
  return sorted.flatMap(({ id, name, labels }) => {
    const texts = readPolicyTexts(labels);
    return DIRECTIONS.flatMap((direction) => {
      const text = texts[direction];
      return text === undefined ? [] : { guest: { id, name }, owner: lastOwner(id, owners), direction, text };
    });
  });
}

/**
 * Follows a chain of guests to the container that has the network. The steps are limited, because containers that
 * cannot start may form a cycle.
 */
function lastOwner(guest: string, owners: ReadonlyMap<string, string>): string {
  let id = guest;
  for (let steps = 0; steps < owners.size && owners.has(id); steps++) id = owners.get(id) ?? id;
  return id;
}
