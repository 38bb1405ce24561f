/** Finds the headers that slots look at or change, and keeps those with secrets out of records. */
import {
  type Clause,
  fieldKey,
  type HeaderMatch,
  type HttpRule,
  ruleHeaderMatches,
} from '../../policy/index.ts';
import type { RequestRecord, Slot } from './engine.ts';

/** A slot or a site. */
export type Sides = Pick<Slot, 'egress' | 'ingress'>;

const HIDDEN = '[secret]';

/** Returns the clauses on HTTP, first those of egress. */
export function secretClauses({ egress, ingress }: Sides): Clause<HttpRule>[] {
  return [egress, ingress].flatMap((side) => (side?.filter.kind === 'http' ? side.filter.layers.flat() : []));
}

/** Returns the header matches of slots and their sites, and the headers of sites as such. Names are in lower case. */
export function listHeaderUses(slots: readonly Slot[]): HeaderMatch[] {
  const sites = slots.flatMap((slot) => slot.sites ?? []);
  const clauses = [...slots, ...sites].flatMap(secretClauses);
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

/** The headers that a secret is compared with or put into. It forgets none: records arrive after their rules are gone. */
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
