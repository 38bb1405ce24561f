/**
 * Checks the addresses of `weir floating add` against the network of this host. That command adds a "range": a pool of
 * floating addresses, which services use and which move between hosts. If another machine has one of them, weir would
 * take that machine's traffic. So the command runs this check on every running host. The result is a reason to refuse
 * the range, if there is one, and whether this host could announce the addresses to the network.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cidr, cidrContains, ipFamily, parseCidr } from '../../base/core/index.ts';
import type { Link, Netlink } from '../../base/kernel/index.ts';
import { type Devices, type Subnet, uplinkFor } from './devices.ts';
import { spanAddresses, after, contains, overlaps, type Range, cidrSpan, spanText } from './range.ts';

/** The time to wait for replies. It covers the kernel's second request, which follows after one second. */
const PROBE_MS = 1_300;
const POLL_MS = 100;

export interface Refusal {
  message: string;
  hint: string;
}

export interface Findings {
  refusal?: Refusal | undefined;
  /** Whether this host could announce the addresses. */
  canAnnounce: boolean;
}

export interface RangeCheckOptions {
  node: string;
  netlink: Pick<Netlink, 'link' | 'routes' | 'neighbours' | 'resolveNeighbour' | 'deleteNeighbour'>;
  devices: Pick<Devices, 'view' | 'uplinks'>;
  /** Returns the cluster CIDRs and the subnets of weir's networks. */
  containerCidrs: () => readonly string[];
  /** Whether this host can run a program for `--announce hook`. */
  hasHook: boolean;
}

const CHOOSE_FREE_HINT = 'choose addresses that no machine has, and that no DHCP server assigns';

export class RangeCheck {
  readonly #options: RangeCheckOptions;

  constructor(options: RangeCheckOptions) {
    this.#options = options;
  }

  /**
   * Checks a range against this host's addresses and subnets. With `probe`, it also tests by ARP or NDP whether a
   * machine has one of the addresses, which takes more than a second.
   */
  async inspect({ range, probe }: { range: Range; probe: boolean }): Promise<Findings> {
    const { devices, hasHook } = this.#options;
    const addresses = devices.view();
    const host = { uplinks: devices.uplinks(), subnets: addresses.subnets() };
    const hostAddresses = addresses.ordinary.map(({ address }) => address);
    const refusal =
      this.#findConflict(range, hostAddresses) ??
      host.subnets
        .map((subnet) => this.#findSubnetConflict(range, subnet, host.uplinks))
        .find((each) => each !== undefined);
    const uplink = uplinkFor(range.first, range.announce, host);
    const canAnnounce = uplink !== undefined && (range.announce !== 'hook' || hasHook);
    if (refusal !== undefined || !probe || uplink === undefined) return { refusal, canAnnounce };
    return { refusal: await this.#probe(range, uplink), canAnnounce };
  }

  /**
   * Refuses a range that overlaps the addresses of containers, or contains a gateway or one of this host's addresses
   * (`hostAddresses`).
   */
  #findConflict(range: Range, hostAddresses: readonly string[]): Refusal | undefined {
    const { node, netlink, containerCidrs } = this.#options;
    const text = spanText(range);
    const cidr = containerCidrs().find((each) => overlaps(range, cidrSpan(parseCidr(each))));
    if (cidr !== undefined)
      return {
        message: `${text} overlaps ${cidr}, which weir uses for containers`,
        hint: 'choose addresses of the LAN',
      };
    const address = hostAddresses.find((each) => contains(range, each));
    if (address !== undefined)
      return { message: `${text} contains ${address}, an address of host ${node}`, hint: CHOOSE_FREE_HINT };
    const gateways = new Set(netlink.routes().flatMap(({ gateway }) => gateway ?? []));
    const gateway = [...gateways].find((each) => contains(range, each));
    return gateway === undefined
      ? undefined
      : { message: `${text} contains ${gateway}, a gateway of host ${node}`, hint: CHOOSE_FREE_HINT };
  }

  /**
   * Checks a range against one subnet of this host. If they overlap, the range is refused in these cases: the subnet is
   * on a bridge that is no uplink, such as docker0; the range has `--announce route`; it is only partly inside the
   * subnet; or it contains the network or broadcast address.
   */
  #findSubnetConflict(
    range: Range,
    { cidr, ifindex }: Subnet,
    uplinks: readonly Link[],
  ): Refusal | undefined {
    if (!overlaps(range, cidrSpan(cidr))) return undefined;
    const { node, netlink } = this.#options;
    const text = spanText(range);
    const link = netlink.link(ifindex);
    const place = `${cidr.text} on ${link?.name} of host ${node}`;
    if (link?.kind === 'bridge' && !uplinks.some(({ index }) => index === ifindex))
      return {
        message: `${text} overlaps ${place}, which is no uplink`,
        hint: 'choose addresses of the LAN',
      };
    if (range.announce === 'route')
      return {
        message: `${text} overlaps the subnet ${place}`,
        hint: 'use --announce arp, or addresses outside of that subnet',
      };
    if (!cidrContains(cidr, range.first) || !cidrContains(cidr, range.last))
      return {
        message: `${text} is only partly in the subnet ${place}`,
        hint: 'add one range for each subnet',
      };
    return reservedIn(cidr, range);
  }

  /**
   * Lets the kernel resolve each address, and returns a refusal if a machine answers. Older neighbour entries are
   * deleted first, because their machines may be gone.
   */
  async #probe(range: Range, { index: ifindex }: Link): Promise<Refusal | undefined> {
    const { netlink } = this.#options;
    const inRange = (): ReturnType<Netlink['neighbours']> =>
      netlink.neighbours().filter((each) => each.ifindex === ifindex && contains(range, each.address));
    const forget = (): void => {
      for (const each of inRange()) if (!each.permanent) netlink.deleteNeighbour(each);
    };
    const answered = (): { address: string; mac: string } | undefined =>
      inRange().find(({ mac }) => mac !== '');
    forget();
    if (answered() === undefined)
      for (const address of spanAddresses(range)) netlink.resolveNeighbour({ ifindex, address });
    for (let waited = 0; waited < PROBE_MS && answered() === undefined; waited += POLL_MS)
      await sleep(POLL_MS);
    const found = answered();
    forget();
    const protocol = ipFamily(range.first) === 4 ? 'ARP' : 'NDP';
    return (
      found && {
        message: `the machine ${found.mac} answers ${protocol} for ${found.address} already`,
        hint: CHOOSE_FREE_HINT,
      }
    );
  }
}

/** Refuses the network and the broadcast address of a subnet. */
function reservedIn(cidr: Cidr, range: Range): Refusal | undefined {
  const [subnet, text] = [cidrSpan(cidr), spanText(range)];
  // A /31 has neither (RFC 3021).
  if (cidr.family === 4 && cidr.length === 31) return undefined;
  if (range.first === subnet.first)
    return {
      message: `${text} contains the network address of ${cidr.text}`,
      hint: `begin at ${after(subnet.first, 1n)} or later`,
    };
  if (cidr.family === 4 && range.last === subnet.last)
    return {
      message: `${text} contains the broadcast address of ${cidr.text}`,
      hint: `end at ${after(subnet.last, -1n)} or earlier`,
    };
  return undefined;
}
