/**
 * Turns the settings of `weir network create` into the format of Docker's API, which weir uses for networks of all
 * runtimes.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type api,
  cidrContains,
  ipFamily,
  parseAddress,
  parseCidr,
  UserError,
} from '../../base/core/index.ts';
import type { DockerNetworkSpec } from './network-specs.ts';

type Subnet = DockerNetworkSpec['IPAM']['Config'][number];

const FLAGS = { Gateway: '--gateway', IPRange: '--ip-range' } as const;

/**
 * Converts a request to a runtime's settings. `driver` is weir's name in Docker. Throws UserError if the addresses do
 * not fit together.
 */
export function requestedSpec(request: api.NetworkSpec, driver: string): DockerNetworkSpec {
  const { name, subnets = [], gateways = [], ipRanges = [], ipv6 = false, internal = false } = request;
  const Config = subnets.map((text) => ({ Subnet: parseCidr(text).text }));
  const second = Config.find(({ Subnet }, at) =>
    Config.slice(0, at).some((other) => ipFamily(other.Subnet) === ipFamily(Subnet)),
  );
  if (second !== undefined)
    throw invalid(
      `--subnet ${second.Subnet} is the second one of its family`,
      'give one for IPv4 and one for IPv6',
    );
  for (const gateway of gateways) assign(Config, 'Gateway', parseAddress(gateway));
  for (const range of ipRanges) assign(Config, 'IPRange', parseCidr(range).text);
  return {
    Name: name,
    Driver: driver,
    EnableIPv6: ipv6 || Config.some(({ Subnet }) => ipFamily(Subnet) === 6),
    Internal: internal,
    Attachable: false,
    IPAM: { Driver: driver, Config },
    Options: request.options ?? {},
    Labels: {},
  };
}

/** Whether an existing network is what a request asks for. Addresses that the request leaves open may be any. */
export function fulfils(existing: DockerNetworkSpec, wanted: DockerNetworkSpec): boolean {
  const [has, wants] = [existing, wanted].map(({ Internal, EnableIPv6, Options }) => {
    // Some versions of Docker add the options for the address families with their usual values.
    const options = Object.entries(Options).filter(
      ([key, value]) => !key.endsWith('.enable_ipv6') && !(key.endsWith('.enable_ipv4') && value === 'true'),
    );
    return [Internal, EnableIPv6, Object.fromEntries(options)];
  });
  const hasSubnet = ({ Subnet, Gateway, IPRange = '' }: Subnet): boolean =>
    existing.IPAM.Config.some(
      (each) =>
        each.Subnet === Subnet &&
        (each.IPRange ?? '') === IPRange &&
        (Gateway ?? each.Gateway) === each.Gateway,
    );
  return isDeepStrictEqual(has, wants) && wanted.IPAM.Config.every(hasSubnet);
}

/** Gives a setting to the subnet that contains it. */
function assign(subnets: (Subnet & { Subnet: string })[], key: keyof typeof FLAGS, value: string): void {
  const subnet = subnets.find(({ Subnet }) => cidrContains(parseCidr(Subnet), value));
  if (subnet === undefined)
    throw invalid(
      `${FLAGS[key]} ${value} is in no subnet of the network`,
      'give a --subnet that contains it',
    );
  if (subnet[key] !== undefined)
    throw invalid(`${FLAGS[key]} is given twice for ${subnet.Subnet}`, `leave out ${value}`);
  subnet[key] = value;
}

function invalid(message: string, hint: string): UserError {
  return new UserError('SUBNET_INVALID', message, { hint });
}
