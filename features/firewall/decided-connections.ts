/**
 * Lets the host firewall (`weir firewall`) evaluate its rules once for each connection, instead of for each packet. A
 * change of the rules must still apply to open connections at once, also while the agent is not running. The rules are
 * in the kernel twice: in an ordinary nftables table, and in its "guard", a copy that other programs cannot change.
 *
 * So an allowed connection gets a "stamp": 16 of 32 conntrack labels, chosen by a hash of the rules. The table and its
 * guard (firewall-table.ts) accept a packet at once if its connection has exactly the current stamp. New rules have
 * another stamp, so they check every open connection again. Only the guard adds stamps: other programs can edit the
 * table, and a connection that such an edit admits must not stay admitted.
 *
 * Example: an SSH connection has the stamp of rules A, and rules B replace them. Its next packet is checked against B,
 * and gets B's labels. nf_tables can add labels but not remove them, so it now has more than 16, which matches no
 * stamp. Each of its packets is checked until `clearFormerStamps` clears the labels. The next packet then gets B's
 * stamp alone.
 */
import { createHash } from 'node:crypto';
import { TCP, UDP } from '../../base/core/index.ts';
import { clearLabels, nft, type NftChain, type TableContent } from '../../base/kernel/index.ts';
import { STAMP_LABELS } from '../../network/datapath/index.ts';

const LABELS = Array.from({ length: STAMP_LABELS.count }, (_, at) => STAMP_LABELS.first + at);

/** Returns the labels of the stamp for these rules. For a set with `bounds`, the name suffices: it is derived from them. */
export function stampOf({ sets, chains }: TableContent): number[] {
  const hash = createHash('sha512');
  for (const { name, elements = [] } of sets) hash.update(JSON.stringify([name, ...elements]));
  for (const { name, rules } of chains) {
    hash.update(name);
    for (const rule of rules) hash.update(Buffer.concat([...rule.flat(), Buffer.of(0)]));
  }
  const [digest, undrawn] = [hash.digest(), [...LABELS]];
  // This draws 16 labels without repetition. Each draw uses the next 4 of the hash's 64 bytes.
  return LABELS.slice(LABELS.length / 2).flatMap((_, at) =>
    undrawn.splice(digest.readUInt32BE(4 * at) % undrawn.length, 1),
  );
}

/** Returns the condition that a connection has exactly these labels among the 32. */
export function hasStamp(stamp: readonly number[]): nft.Term {
  return nft.hasLabelsAmong(LABELS, stamp);
}

/** The condition that a connection has a stamp of any rules, and so comes from a client to an address of the host. */
export const HAS_ANY_STAMP: nft.Term = nft.hasAnyLabel(LABELS);

/**
 * Returns a chain that stamps a connection if the chain `deciding` returns, which means that it allows it. Only TCP and
 * UDP are stamped, because conntrack may not distinguish the ports of other protocols.
 */
export function stampingChain(name: string, deciding: string, stamp: readonly number[]): NftChain {
  const stamping = [TCP, UDP].map((protocol) => [nft.protocol(protocol), nft.addLabel(...stamp), nft.accept]);
  return { name, rules: [[nft.jump(deciding)], ...stamping] };
}

/**
 * Clears the labels of open connections that have another stamp, so that they can get this one. This only saves work:
 * no verdict depends on it. Rejects with KernelError.
 */
export function clearFormerStamps(stamp: readonly number[], signal?: AbortSignal): Promise<void> {
  return clearLabels({ among: LABELS, unless: stamp }, signal);
}
