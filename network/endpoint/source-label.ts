/**
 * Applies a container's label `weir.sources`. The datapath normally drops packets whose source is not the container's
 * own address. A container that acts as a router, or that holds a virtual IP, lists its further source addresses in
 * this label, as in `weir.sources=10.0.0.100,10.244.1.0/24`. The datapath calls such an address a claim.
 */
import { addressBits, cidrContains, describeError, parseCidr, UserError } from '../../base/core/index.ts';
import type { Cidr, LabelKey, Log } from '../../base/core/index.ts';
import type { Claims } from '../datapath/index.ts';
import type { Member, Membership } from './contract.ts';
import type { Networks } from './networks.ts';

const LABEL = 'weir.sources' satisfies LabelKey;
/**
 * @limit containers | addresses and CIDRs in a container's label `weir.sources` | The container does not start
 * (SOURCES_INVALID). Combine addresses into CIDRs.
 */
const MAX_ITEMS = 64;
const FORM = 'write addresses and CIDRs with commas between them, as in 10.0.0.100,10.244.1.0/24';

/**
 * @error SOURCES_INVALID A container does not start, because its label [`weir.sources`](../guides/routers.md) has a
 * mistake. The label lists further source addresses that the container may use. Write up to 64 addresses and CIDRs with
 * commas between them, as in `10.0.0.100,10.244.1.0/24`. The address of the network's gateway is not allowed.
 */
function invalid(problem: string, hint = FORM): UserError {
  return new UserError('SOURCES_INVALID', `label ${LABEL}: ${problem}`, { hint });
}

function parseItem(item: string, gateways: readonly (string | undefined)[]): Cidr {
  let cidr: Cidr;
  try {
    cidr = parseCidr(item);
  } catch {
    throw invalid(`${JSON.stringify(item.slice(0, 60))} is neither an address nor a CIDR without host bits`);
  }
  if (cidr.length === addressBits(cidr.family) && gateways.includes(cidr.address))
    throw invalid(`${cidr.address} is the gateway of the network`, 'choose a free address');
  return cidr;
}

/** Parses the value of the label. Throws UserError SOURCES_INVALID. */
export function parseSources(text: string, gateways: readonly (string | undefined)[]): Cidr[] {
  const items = text.split(/[\s,]+/).filter((item) => item !== '');
  if (items.length > MAX_ITEMS)
    throw invalid(`it has more than ${MAX_ITEMS} entries`, 'combine them into CIDRs');
  return items.map((item) => parseItem(item, gateways));
}

export interface SourceLabelOptions {
  claims: Pick<Claims, 'set' | 'remove' | 'isRestoring'>;
  networks: Pick<Networks, 'get'>;
  /** Returns the host's device of an endpoint. */
  ifindexOf: (key: string) => number | undefined;
  log: Log;
}

/**
 * Wraps `next` so that each join first puts the label into force. A join then rejects with UserError SOURCES_INVALID if
 * the label is wrong.
 */
export function withSourceLabel(options: SourceLabelOptions, next: Membership): Membership {
  const { claims, log } = options;
  return {
    join: async (member) => {
      try {
        if (!member.isBridged) writeSources(options, member);
      } catch (error) {
        if (!claims.isRestoring) throw error;
        const facts = { container: member.containerName, reason: describeError(error) };
        log.warn('a running container has a mistake in its labels, and cannot start again', facts);
      }
      await next.join(member);
    },
    leave: async (key) => {
      claims.remove(key);
      await next.leave(key);
    },
  };
}

/**
 * Writes the label's addresses to the datapath. Those inside a subnet of the network are virtual addresses, which
 * neighbours reach without a route.
 */
function writeSources(
  { claims, networks, ifindexOf }: SourceLabelOptions,
  { key, labels, networkId }: Member,
): void {
  const [text, ifindex] = [labels[LABEL], ifindexOf(key)];
  if (text === undefined || ifindex === undefined) return;
  const { pools, gateway4, gateway6 } = networks.get(networkId);
  const subnets = pools.map((pool) => parseCidr(pool));
  const prefixes = parseSources(text, [gateway4, gateway6]).map((cidr) => ({
    cidr,
    isVirtual: subnets.some((subnet) => cidrContains(subnet, cidr)),
  }));
  claims.set(key, ifindex, prefixes);
}
