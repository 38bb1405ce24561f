/** The driver options of single endpoints. */
import { isOwnOption, unknownOption } from '../../network/endpoint/index.ts';

/** Endpoint options that Docker passes to the driver but a remote driver cannot implement. */
const IGNORED_OF_ENDPOINT = ['com.docker.network.endpoint.ifname'];

/**
 * Checks the options of one endpoint (`--network name=…,driver-opt=…`). Returns those without effect as `name=value`.
 * Throws UserError OPTION_UNKNOWN for weir.… options, because there are none for endpoints.
 */
export function checkEndpointOptions(given: Record<string, unknown>): string[] {
  const unknown = Object.keys(given).find(isOwnOption);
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
