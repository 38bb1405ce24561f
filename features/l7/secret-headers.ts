/**
 * Keeps secrets, such as API keys, out of `weir observe`. HTTP rules can compare a header with a secret, or make the
 * proxy put a secret into a header. With the setting `request-values: show`, the record of a request has the values of
 * its headers, so `SecretHeaders` replaces those values with "[secret]". The functions here list the headers that rules
 * test or change.
 *
 * The `sites` of a slot are the groups of DNS names whose TLS the proxy decrypts; each has its own HTTP rules and
 * secret headers (engine.ts).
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

/**
 * Returns the clauses of both sides' HTTP rules, first those of egress. A clause is one alternative, such as `GET /a`.
 */
export function httpClauses({ egress, ingress }: Sides): Clause<HttpRule>[] {
  return [egress, ingress].flatMap((side) => (side?.filter.kind === 'http' ? side.filter.layers.flat() : []));
}

/**
 * Returns every test or change of a header in these slots and their sites. A header that a site fills with a secret is
 * listed as a match with the action REPLACE. Names are in lower case.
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
