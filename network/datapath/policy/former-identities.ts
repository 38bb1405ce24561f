/**
 * Keeps a container's proxied connections open when `weir allow` adds rules to it.
 *
 * Rules apply to identities. `weir allow` gives the container a new identity, which may have other L7 rules (on HTTP,
 * Kafka or TLS), and a connection is normally reset when it gets another set of these. So this file writes the BPF map
 * `weir_former`, which leads from the new identity to the former one. Open connections may then keep the former L7
 * rules, which allow no more than the new ones. An `Owner` is the container of a network endpoint.
 */
import type { Maps } from '../../../bpf/index.ts';
import type { Owner } from '../endpoint/endpoint.ts';

/**
 * Writes or deletes the entry for the owner's identity. Call it before an endpoint gets the owner, so that no entry
 * from an earlier use of the same number applies.
 */
export function writeFormer({ former: map }: Pick<Maps, 'former'>, { identity, former }: Owner): void {
  if (former === undefined) map.delete(identity);
  else map.set(identity, former.identity);
}

/** Returns the identities that must stay in the policy for these owners: their current and their former ones. */
export function ownerIdentities(...owners: (Owner | undefined)[]): Set<number> {
  return new Set(owners.flatMap((owner) => [owner?.identity ?? [], owner?.former?.identity ?? []].flat()));
}
