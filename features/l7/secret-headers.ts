/**
 * Finds the headers that slots look at or change, and keeps those with secrets out of records. A slot is one listener
 * of a proxy, with the rules for its connections (engine.ts).
 */
import {
  type Clause,
  fieldKey,
  type HeaderMatch,
  type HttpRule,
  ruleHeaderMatches,
} from '../../policy/index.ts';
import type { RequestRecord, Slot } from './engine.ts';

/** The egress and ingress rules of a slot, or of a group of intercepted names. */
export type Sides = Pick<Slot, 'egress' | 'ingress'>;

const HIDDEN = '[secret]';

/** Returns all clauses (alternatives of rules) on HTTP, whether or not they have a secret, first those of egress. */
export function httpClauses({ egress, ingress }: Sides): Clause<HttpRule>[] {
  return [egress, ingress].flatMap((side) => (side?.filter.kind === 'http' ? side.filter.layers.flat() : []));
}

/**
 * Returns the header matches of slots and their intercepted names, with each secret header as a match. Names are in
 * lower case.
 */
export function listHeaderUses(slots: readonly Slot[]): HeaderMatch[] {
  const sites = slots.flatMap((slot) => slot.sites ?? []);
  const clauses = [...slots, ...sites].flatMap(httpClauses);
  return [
    ...clauses.flatMap(({ match }) => (match.headerMatches === undefined ? [] : ruleHeaderMatches(match))),
    ...sites
      .flatMap(({ headers }) => headers)
      .map(({ name, secret }): HeaderMatch => ({
        name: fieldKey(name),
        secret: { name: secret },
        mismatch: 'REPLACE',
      })),
  ];
}

/**
 * Hides, in records, the headers that a secret is compared with or put into. It never forgets a header, because records
 * can arrive after their rules are gone.
 */
export class SecretHeaders {
  readonly #names = new Set<string>();

  add(slots: readonly Slot[]): void {
    for (const { name, secret } of listHeaderUses(slots)) if (secret !== undefined) this.#names.add(name);
  }

  hide(record: RequestRecord): RequestRecord {
    const { request } = record;
    if (request.kind !== 'http' || request.headers.length === 0 || this.#names.size === 0) return record;
    const headers = request.headers.map(
      ([name, value]) => [name, this.#names.has(name.toLowerCase()) ? HIDDEN : value] as const,
    );
    return { ...record, request: { ...request, headers } };
  }
}
