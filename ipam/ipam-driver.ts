/**
 * Answers the IpamDriver calls of Docker's plugin protocol, which dockerd sends for networks with `--ipam-driver weir`.
 * dockerd requests a pool (a subnet) when it creates a network, and an address for the gateway and for each container.
 * This file only translates the messages; ipam.ts does the work.
 */
import {
  UserError,
  bodyBoolean,
  bodyObject,
  bodyString,
  pluginDriver,
  requiredString,
} from '../base/core/index.ts';
import type { PluginBody, PluginContext, PluginDriver, PluginMethod } from '../base/core/index.ts';
import type { Ipam } from './ipam.ts';

const GATEWAY = 'com.docker.network.gateway';
/** Option with the container's name. */
const ENDPOINT_NAME = 'com.docker.network.endpoint.name';

/** Tells Docker that requests need no MAC address, and that it need not repeat them after a restart: weir stores them. */
export const IPAM_CAPABILITIES = { RequiresMACAddress: false, RequiresRequestReplay: false };
export const ADDRESS_SPACES = { LocalDefaultAddressSpace: 'local', GlobalDefaultAddressSpace: 'global' };

/** Returns all IpamDriver calls. `pluginHandler` in base describes error responses. */
export function createIpamDriver(ipam: Ipam, context: PluginContext): PluginDriver {
  return pluginDriver(
    ipamMethods(ipam).map((method) => ({ ...method, name: `IpamDriver.${method.name}` })),
    context,
  );
}

function ipamMethods(ipam: Ipam): PluginMethod[] {
  return [
    {
      name: 'GetCapabilities',
      bodyless: true,
      run: () => IPAM_CAPABILITIES,
    },
    {
      name: 'GetDefaultAddressSpaces',
      bodyless: true,
      run: () => {
        // Called by dockerd when it starts, and by each new leader of a swarm.
        ipam.expectReplay();
        return ADDRESS_SPACES;
      },
    },
    { name: 'RequestPool', run: (body) => requestPool(ipam, body) },
    { name: 'ReleasePool', run: (body) => done(ipam.releasePool(requiredString(body, 'PoolID'))) },
    { name: 'RequestAddress', run: (body) => requestAddress(ipam, body) },
    {
      name: 'ReleaseAddress',
      run: (body) =>
        done(ipam.releaseAddress(requiredString(body, 'PoolID'), requiredString(body, 'Address'))),
    },
  ];
}

async function requestPool(ipam: Ipam, body: PluginBody): Promise<object> {
  rejectOptions(bodyObject(body, 'Options'));
  const { id, cidr, gateway } = await ipam.requestPool({
    addressSpace: requiredString(body, 'AddressSpace'),
    subnet: bodyString(body, 'Pool'),
    range: bodyString(body, 'SubPool'),
    ipv6: bodyBoolean(body, 'V6'),
  });
  return { PoolID: id, Pool: cidr, Data: gateway === undefined ? {} : { [GATEWAY]: gateway } };
}

async function requestAddress(ipam: Ipam, body: PluginBody): Promise<object> {
  const options = bodyObject(body, 'Options');
  const containerName = bodyString(options, ENDPOINT_NAME);
  const address = await ipam.requestAddress({
    poolId: requiredString(body, 'PoolID'),
    address: bodyString(body, 'Address'),
    isGateway: bodyString(options, 'RequestAddressType') === GATEWAY,
    ...(containerName !== '' && { containerName }),
  });
  return { Address: address, Data: {} };
}

async function done(work: Promise<void>): Promise<object> {
  await work;
  return {};
}

/**
 * Throws UserError IPAM_OPTION_UNKNOWN for options of the user, which would have no effect. Docker's own options are
 * hints that weir does not need.
 * @error IPAM_OPTION_UNKNOWN weir's IPAM driver has no `--ipam-opt` options. Remove the option.
 */
function rejectOptions(options: PluginBody): void {
  const unknown = Object.keys(options).find((name) => !name.startsWith('com.docker.'));
  if (unknown !== undefined) {
    throw new UserError('IPAM_OPTION_UNKNOWN', `IPAM option ${JSON.stringify(unknown)} is unknown`, {
      hint: 'weir has no --ipam-opt options',
    });
  }
}
