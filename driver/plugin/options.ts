/**
 * Reads the driver options that a user gives for one endpoint, as in `docker run --network name=web,driver-opt=…`.
 * dockerd passes them in its call CreateEndpoint. weir refuses unknown `weir.…` options, warns about options that it
 * cannot implement, and follows two: a MAC address, and the sysctl that turns IPv6 off.
 */
import { isOwnOption, unknownOption } from '../../network/endpoint/index.ts';

/** Endpoint options that Docker passes to the driver but a remote driver cannot implement. */
const IGNORED_OF_ENDPOINT = ['com.docker.network.endpoint.ifname'];
const MAC_OPTION = 'weir.mac';

/**
 * Checks the options of one endpoint (`--network name=…,driver-opt=…`). Returns those without effect as `name=value`.
 * Throws UserError OPTION_UNKNOWN for weir.… options other than `weir.mac`, which `weir adopt` sets when it moves a
 * container from a bridge network to weir.
 */
export function checkEndpointOptions(given: Record<string, unknown>): string[] {
  const unknown = Object.keys(given).find((name) => isOwnOption(name) && name !== MAC_OPTION);
  if (unknown !== undefined)
    throw unknownOption('endpoint', unknown, 'weir has no options for a single endpoint');
  return IGNORED_OF_ENDPOINT.filter((name) => given[name] !== undefined).map(
    (name) => `${name}=${String(given[name])}`,
  );
}

const SYSCTLS = 'com.docker.network.endpoint.sysctls';

/** Returns whether the options of an endpoint have a sysctl that removes the IPv6 address from its interface. */
export function disablesIpv6(given: Record<string, unknown>): boolean {
  const list = given[SYSCTLS];
  const settings = typeof list === 'string' ? list.split(',') : [];
  const last = settings.findLast((setting) => /^net\.ipv6\.conf\.[^.]+\.disable_ipv6=/.test(setting));
  return last !== undefined && Number(last.split('=')[1]) !== 0;
}

/**
 * Returns the MAC address in the options of an endpoint, or ''. Since version 25, Docker forgets the field for it in a
 * request to connect an existing container, so `weir adopt` passes the address as an option.
 */
export function requestedMac(given: Record<string, unknown>): string {
  const mac = given[MAC_OPTION];
  return typeof mac === 'string' ? mac : '';
}
