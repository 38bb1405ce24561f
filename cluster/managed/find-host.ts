/**
 * Finds a host that can admit this one, as the first step of `weir cluster join`. It tries the addresses from the
 * command line, the setting `join`, the token and mDNS. Any machine could answer at such an address, so a host counts
 * only if its certificate is from the cluster's CA, whose fingerprint is in the token.
 */
import { HostError } from '../../base/core/index.ts';
import type { Log } from '../../base/core/index.ts';
import { fetchAuthority, sourceTo } from './join-protocol.ts';
import { unansweredHint } from './nat.ts';
import type { Token } from './token.ts';
import { discover } from '../discovery/discovery.ts';

/** The time for discovery by mDNS. Hosts answer within a tenth of it. */
const DISCOVERY_MS = 2_000;

/** The TLS errors that point to a wrong clock on one of the two hosts. */
const OUT_OF_DATE = new Set<unknown>(['CERT_HAS_EXPIRED', 'CERT_NOT_YET_VALID']);

export interface Hints {
  /**
   * The host that the user has named after the token. It is tried before all others, because the route to it decides
   * which network interface this host uses.
   */
  preferred?: string | undefined;
  /** Further hosts to try, from the setting `join`. */
  seeds: readonly string[];
  /** Addresses of this host on the networks on which it uses mDNS. */
  addresses: readonly string[];
}

export interface Found {
  host: string;
  /** The certificate of the cluster's CA, as PEM. */
  authority: string;
  /** The source address with which this host reaches `host`. */
  source: string;
}

/**
 * Returns the first host that answers. Rejects with HostError CLUSTER_UNREACHABLE.
 * @error CLUSTER_UNREACHABLE Another host of the cluster, or its etcd, does not answer. Check that the host runs, and
 * that no firewall blocks it: `weir cluster join` connects to the TCP ports 2481 and 2479, and `weir policy suggest`
 * and `weir policy trace` to 2482. A token contains the addresses of hosts, so create a new one if they have changed.
 */
export async function findHost(token: Token, hints: Hints, log: Log): Promise<Found> {
  const { preferred, seeds, addresses } = hints;
  const reasons = new Set<string>();
  let outOfDate: string | undefined;
  const check = async (host: string): Promise<Found> => {
    try {
      return { host, authority: await fetchAuthority(host, token.authority), source: await sourceTo(host) };
    } catch (error) {
      reasons.add(`${host}: ${(error as Error).message}`);
      if (OUT_OF_DATE.has((error as NodeJS.ErrnoException).code))
        outOfDate = `${host}: ${(error as Error).message}`;
      throw error;
    }
  };
  const first = preferred === undefined ? undefined : await check(preferred).catch(() => undefined);
  if (first !== undefined) return first;
  const known = [...(preferred === undefined ? [] : [preferred]), ...seeds, ...token.hosts];
  // Known hosts are tried twice, because an agent restarts after it has created the cluster.
  const later = discover({ addresses, authority: token.authority, log }, DISCOVERY_MS).then((found) =>
    Promise.any([...known, ...found].map(check)),
  );
  try {
    return await Promise.any([...known.map(check), later]);
  } catch {
    if (outOfDate !== undefined)
      throw new HostError(
        'CLUSTER_UNREACHABLE',
        `the clock of this host shows ${new Date(Date.now()).toISOString()}, and by that time it cannot trust ${outOfDate}`,
        {
          hint: 'correct the clock here; if it is right, see the clock and `weir status` there',
        },
      );
    throw new HostError('CLUSTER_UNREACHABLE', `no host of cluster ${token.cluster} answers`, {
      cause: new Error([...reasons].slice(0, known.length + 1).join('; ')),
      hint: unansweredHint(known),
    });
  }
}
