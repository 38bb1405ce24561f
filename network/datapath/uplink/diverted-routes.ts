/**
 * Explains in `weir status` why containers get no packets although weir's routes to them exist. These routes are in the
 * main table, and a routing rule can put another table first, as Tailscale does for the routes that it accepts from its
 * peers. The code calls such a route "diverted".
 *
 * This file asks the kernel which route it would really use for a sample of the containers. If that is not the
 * container's own device, it names the routing rule and a command that fixes it. Marks are the firewall marks (fwmark)
 * that routing rules match.
 */
import { cidrContains, ipFamily, parseCidr, prefixAround } from '../../../base/core/index.ts';
import { type Netlink, type Rule, TABLE } from '../../../base/kernel/index.ts';
import { isOwnDevice } from './choice.ts';
import { HOST_DEVICE } from './host-device.ts';

type Kernel = Pick<Netlink, 'routeTo' | 'forwardedRouteTo' | 'link' | 'rules'>;

/** The route of an address. Without a table, the kernel has refused the address, as for `blackhole`. */
interface Found {
  table: number | undefined;
  device: string;
}

/** The priority of the kernel's own rule for the main table. */
const MAIN_PRIORITY = 32_766;
/** The maximum number of marks that are tried. Each costs a lookup for each subnet, and a router can have hundreds. */
const MAX_MARKS = 16;
/**
 * The prefix length within which only one container is checked. Other programs route whole prefixes, so one is enough.
 */
const SAMPLE_LENGTH = { 4: 24, 6: 64 } as const;
/** Addresses for documentation, which stand for any client on the internet. */
const CLIENT = { 4: '203.0.113.77', 6: '2001:db8:ffff::77' } as const;

/**
 * Returns a line for each subnet that has a container with a diverted route. `uplink` is the index of the device from
 * which the host forwards clients of published ports, if it does.
 */
export function divertedRoutes(
  kernel: Kernel,
  addresses: readonly string[],
  subnets: readonly string[],
  uplink?: number,
): string[] {
  const samples = new Map(
    addresses.map((each) => [prefixAround(each, SAMPLE_LENGTH[ipFamily(each)]).text, each]),
  );
  const rules = { 4: kernel.rules(4), 6: kernel.rules(6) };
  const lines = new Map<string, string>();
  for (const [prefix, address] of samples) {
    const family = ipFamily(address);
    const subnet = subnets.find((each) => cidrContains(parseCidr(each), address)) ?? prefix;
    const wrong = findWrongRoute(kernel, address, rules[family], uplink);
    const line = wrong && describe(rules[family], subnet, wrong);
    if (line !== undefined) lines.set(subnet, line);
  }
  return [...lines.values()];
}

/** Returns where the kernel sends packets for a container's address instead of to its device. */
function findWrongRoute(
  kernel: Kernel,
  address: string,
  rules: readonly Rule[],
  uplink?: number,
): Found | undefined {
  const lookUp = (mark?: number): Found[] => {
    const client = CLIENT[ipFamily(address)];
    const forwarded =
      uplink === undefined ? undefined : kernel.forwardedRouteTo(address, client, uplink, mark);
    return [kernel.routeTo(address, mark), ...(forwarded === undefined ? [] : [forwarded])].map((route) => ({
      table: route?.table,
      device: (route?.ifindex && kernel.link(route.ifindex)?.name) || '',
    }));
  };
  // A routing table for marked packets often has only a default route. That is harmless if the host marks no packets to
  // containers, so it is not reported. But if such a table has a copy of weir's route to weir0 for the whole subnet, it
  // is clearly meant for containers, and that route reaches none of them.
  const marks = [...new Set(rules.flatMap(({ mark }) => mark ?? []))].slice(0, MAX_MARKS);
  const wrong = [
    ...lookUp().filter(({ device }) => !isOwnDevice(device) || device === HOST_DEVICE),
    ...marks.flatMap(lookUp).filter(({ device }) => device === HOST_DEVICE),
  ];
  // If the main table has no route, that is weir's own fault, which the agent reports and repairs.
  return wrong.find(({ table }) => table !== TABLE.main);
}

function describe(rules: readonly Rule[], subnet: string, { table, device }: Found): string | undefined {
  const rule = rules.find((each) => (table === undefined ? mayRefuse(each) : each.table === table));
  if (rule === undefined) return undefined;
  const cause =
    table === undefined
      ? `a routing rule or its table refuses packets for ${subnet}`
      : `the routing rule ${rule.priority} sends packets for ${subnet} to ${device} by table ${table}`;
  const command = `ip${rule.family === 6 ? ' -6' : ''} rule add pref ${Math.max(rule.priority - 1, 0)} to ${subnet} lookup main`;
  return `${cause}, so its containers get none: run \`${command}\`, or give the network another subnet`;
}

function mayRefuse({ priority, table }: Rule): boolean {
  return priority < MAIN_PRIORITY && table !== TABLE.local && table !== TABLE.main;
}
