/** Writes `weir_former`: the identity whose rules on requests the older connections of a container keep. */
import type { Maps } from '../../../bpf/index.ts';
import type { Owner } from '../endpoint/table.ts';

/** Call it before an endpoint gets the owner, so that no entry of an earlier use of the number applies. */
export function writeFormer({ former: map }: Pick<Maps, 'former'>, { identity, former }: Owner): void {
  if (former === undefined) map.delete(identity);
  else map.set(identity, former.identity);
}

/** Returns the identities that owners keep in force. */
export function ownerIdentities(...owners: (Owner | undefined)[]): Set<number> {
  return new Set(owners.flatMap((owner) => [owner?.identity ?? [], owner?.former?.identity ?? []].flat()));
}
