/**
 * Translates between Podman's definition of a network and weir's settings. At `podman network create -d weir`, Podman
 * passes the definition to the plugin as JSON, stores the one that the plugin returns, and sends that with each later
 * call. The functions throw UserError for settings that weir does not support.
 */
import {
  addressBits,
  addressNumber,
  cidrContains,
  cidrSize,
  ipFamily,
  prefixAround,
  UserError,
} from '../../../base/core/index.ts';
import type { DockerNetworkSpec } from '../../../network/endpoint/index.ts';
import { Field } from '../protocol/fields.ts';
import { labelsIn } from './store.ts';

/** The IPAM option that stores a network's subnets. If the definition itself had them, Podman would choose the addresses. */
const SUBNETS = 'weir.subnets';
/** The IPAM option that marks a network which existed before Podman defined it. */
const SHARED = 'weir.shared';

/** Returns the settings that the user has given, from the input of `create` or from its result. */
export function toNetworkSpec(network: Field): DockerNetworkSpec {
  refuseUnsupported(network);
  const Config = subnetsIn(network)
    .list()
    .map((each) => {
      const [Subnet, gateway, range] = [
        each.get('subnet').text(),
        each.get('gateway'),
        each.get('lease_range'),
      ];
      return {
        Subnet,
        ...(gateway.value !== undefined && { Gateway: gateway.address() }),
        ...(range.value !== undefined && { IPRange: readLeaseRange(range) }),
      };
    });
  return {
    Name: network.get('name').text(),
    Driver: 'weir',
    EnableIPv6:
      network.get('ipv6_enabled').value === true || Config.some(({ Subnet }) => ipFamily(Subnet) === 6),
    Internal: network.get('internal').value === true,
    Attachable: false,
    IPAM: { Driver: 'weir', Config },
    Options: Object.fromEntries(Object.entries(labelsIn(network.get('options'))).flatMap(translateOption)),
    Labels: labelsIn(network.get('labels')),
  };
}

/**
 * Returns the definition that Podman stores, and sends with each later call. `shares` is set if the network belongs to
 * Docker or weir, and Podman only uses it. The IPAM driver `none` leaves the addresses to weir.
 */
export function toPodmanDefinition(network: Field, shares: boolean): object {
  const { value: subnets } = subnetsIn(network);
  return {
    ...Object.fromEntries(network.entries().map(([key, { value }]) => [key, value])),
    subnets: undefined,
    ipam_options: {
      driver: 'none',
      ...(subnets !== undefined && { [SUBNETS]: JSON.stringify({ subnets }) }),
      ...(shares && { [SHARED]: 'true' }),
    },
  };
}

export function isShared(network: Field): boolean {
  return network.get('ipam_options').get(SHARED).text() === 'true';
}

function subnetsIn(network: Field): Field {
  const kept = network.get('ipam_options').get(SUBNETS).text();
  return (kept === '' ? network : Field.parse(kept)).get('subnets');
}

function unsupported(what: string, hint: string): UserError {
  return new UserError('CNI_UNSUPPORTED', `${what} is not supported`, { hint });
}

function refuseUnsupported(network: Field): void {
  if (network.get('routes').list().length > 0)
    throw unsupported('--route', 'leave it out: containers reach everything through the host');
  if (network.get('network_interface').text() !== '')
    throw unsupported('--interface-name', 'leave it out: weir has no bridge');
  if (network.get('network_dns_servers').list().length > 0)
    throw unsupported('--dns of a network', 'give it to `podman run`');
  if (network.get('ipam_options').get('driver').text() === 'dhcp')
    throw unsupported('--ipam-driver dhcp', 'leave it out: weir allocates the addresses');
}

/**
 * Translates one of Podman's options into weir's. Those of Podman's own drivers have no dots. Most of them restrict
 * something, so an unknown one is refused instead of ignored.
 */
function translateOption([name, value]: [string, string]): [string, string][] {
  if (name.includes('.')) return [[name, value]];
  if (name === 'mtu') return [['com.docker.network.driver.mtu', value]];
  if (name === 'isolate' && ['1', 'true', 'strict'].includes(value)) return [['weir.isolation', 'network']];
  throw unsupported(`option ${name}=${value}`, "use mtu, isolate=true, or weir's options (weir help labels)");
}

/**
 * Returns the prefix that was given as --ip-range. Podman sends its second and its last address. Throws UserError
 * CNI_UNSUPPORTED for a range that is no prefix.
 */
export function readLeaseRange(range: Field): string {
  const [start, end] = [range.get('start_ip').address(), range.get('end_ip').address()];
  let length: number = addressBits(ipFamily(start));
  while (length > 0 && !cidrContains(prefixAround(start, length), end)) length--;
  const prefix = prefixAround(start, length);
  const size = cidrSize(prefix);
  if (addressNumber(start) % size <= 1n && (addressNumber(end) + 1n) % size === 0n) return prefix.text;
  throw new UserError('CNI_UNSUPPORTED', `--ip-range ${start}-${end} is not supported`, {
    hint: `write a prefix, such as ${prefix.text}`,
  });
}
