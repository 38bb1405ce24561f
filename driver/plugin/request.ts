/**
 * Parses the JSON bodies of dockerd's calls CreateNetwork, CreateEndpoint and Join into weir's own requests, for
 * network-driver.ts. A missing ID or address is an error, and so is a field of the wrong type.
 */
import {
  addressBits,
  addressBytes,
  addressFromBytes,
  bodyList,
  bodyObject,
  bodyString,
  type Family,
  ipFamily,
  isObject,
  parseAddress,
  parseCidr,
  type PluginBody,
  prefixAround,
  tryAddress,
  UserError,
} from '../../base/core/index.ts';
import {
  type EndpointAddresses,
  type EndpointRequest,
  type JoinRequest,
  checkedNetworkOptions,
  type NetworkRequest,
  parseMac,
} from '../../network/endpoint/index.ts';
import type { DockerdSettings } from '../../network/datapath/index.ts';
import { defaultBinding, withBridgeDefaults } from '../bridge-defaults.ts';
import { disablesIpv6, requestedMac } from './options.ts';
import { parsePortRequests } from './port-request.ts';

const ID = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/;

function badRequest(what: string, right: string): UserError {
  return new UserError('BAD_REQUEST', what, { hint: right });
}

function readObjects(body: PluginBody, key: string): PluginBody[] {
  const list = bodyList(body, key);
  if (!list.every(isObject)) throw badRequest(`${key} is not a list of objects`, 'send JSON objects');
  return list;
}

/** Returns a Docker ID. It contains only characters that are safe in a store key. */
export function readDockerId(body: PluginBody, name: 'NetworkID' | 'EndpointID'): string {
  const id = bodyString(body, name);
  if (!ID.test(id))
    throw badRequest(id === '' ? `${name} is missing` : `${name} is not an id`, 'send the id from Docker');
  return id;
}

function isTrue(value: unknown): boolean {
  return value === true || value === 'true';
}

/** Returns the address of "10.0.0.1/24" or "10.0.0.1". */
function bareAddress(text: string): string {
  return parseAddress(text.split('/')[0] ?? '');
}

/**
 * @error ADDRESSES_REQUIRED The network would have neither IPv4 nor IPv6 addresses, and a weir network needs at least
 * one of them. If you have used `--ipam-driver null`, remove it. If you have used `--ipv4=false`, add `--ipv6`.
 */
function parsePool(text: string, family: Family): string {
  const pool = parseCidr(text);
  if (pool.family === family && pool.length > 0) return pool.text;
  throw new UserError('ADDRESSES_REQUIRED', `pool ${text} is not an IPv${family} network`, {
    hint: 'create the network with --ipam-driver weir',
  });
}

/** Returns the pools and the first gateway of one address family. */
function addressing(body: PluginBody, family: Family): { pools: string[]; gateway?: string } {
  const data = readObjects(body, `IPv${family}Data`);
  const pools = data.map((item) => parsePool(bodyString(item, 'Pool'), family));
  const gateway = data.map((item) => bodyString(item, 'Gateway')).find((text) => text !== '');
  return gateway === undefined ? { pools } : { pools, gateway: bareAddress(gateway) };
}

/** Parses a CreateNetwork request. If `dockerd` is given, the network gets dockerd's defaults for bridges. */
export function parseNetworkRequest(body: PluginBody, dockerd?: DockerdSettings): NetworkRequest {
  const id = readDockerId(body, 'NetworkID');
  const options = bodyObject(body, 'Options');
  const [four, six] = [addressing(body, 4), addressing(body, 6)];
  const pools = [...four.pools, ...six.pools];
  if (pools.length === 0) {
    throw new UserError('ADDRESSES_REQUIRED', 'a weir network needs addresses, IPv4 or IPv6', {
      hint: 'create it with --ipam-driver weir, and add --ipv6 to --ipv4=false',
    });
  }
  const internal = isTrue(options['com.docker.network.internal']);
  const own = readDriverOptions(body);
  const ofNetwork = checkedNetworkOptions(dockerd ? withBridgeDefaults(own, dockerd) : own, {
    hasIpv6: six.pools.length > 0,
    internal,
  });
  const hostBinding = ofNetwork.hostBinding ?? (dockerd && defaultBinding(pools, dockerd));
  return {
    id,
    internal,
    options: { ...ofNetwork, ...(hostBinding !== undefined && { hostBinding }) },
    pools,
    gateways: {
      ...(four.gateway !== undefined && { ipv4: four.gateway }),
      ...(six.gateway !== undefined && { ipv6: six.gateway }),
    },
  };
}

/** Returns the options of `docker network create -o`. */
export function readDriverOptions(body: PluginBody): Record<string, string> {
  return bodyObject(bodyObject(body, 'Options'), 'com.docker.network.generic') as Record<string, string>;
}

/**
 * Returns whether the address has this family. IPv4-mapped IPv6 addresses (::ffff:10.0.0.5) are excluded, because the
 * datapath's maps cannot distinguish them from IPv4.
 */
function isOfFamily(address: string, family: Family): boolean {
  return ipFamily(address) === family && addressFromBytes(addressBytes(address)) === address;
}

/** Parses "10.0.0.5/24" to the address and its on-link subnet. The prefix length comes from the IPAM driver. */
function interfaceAddress(text: string, family: Family): { address: string; onLink?: string } {
  const most = addressBits(family);
  const [written = '', digits = String(most)] = text.split('/');
  const address = tryAddress(written);
  const length = /^\d{1,3}$/.test(digits) ? Number(digits) : 0;
  if (address === undefined || !isOfFamily(address, family) || length < 1 || length > most) {
    throw badRequest(
      `the endpoint has no IPv${family} address: ${JSON.stringify(text)}`,
      'create the network with --ipam-driver weir',
    );
  }
  return length === most ? { address } : { address, onLink: prefixAround(address, length).text };
}

function addressesIn(given: PluginBody): EndpointAddresses {
  const [ipv4, ipv6] = [bodyString(given, 'Address'), bodyString(given, 'AddressIPv6')];
  const addresses: EndpointAddresses = {};
  // If both addresses are missing, this branch throws the error for a missing IPv4 address.
  if (ipv4 !== '' || ipv6 === '') {
    const { address, onLink } = interfaceAddress(ipv4, 4);
    addresses.ipv4 = address;
    if (onLink !== undefined) addresses.onLink = onLink;
  }
  if (ipv6 !== '') {
    const { address, onLink } = interfaceAddress(ipv6, 6);
    addresses.ipv6 = address;
    if (onLink !== undefined) addresses.onLink6 = onLink;
  }
  return addresses;
}

/**
 * Drops the IPv6 address of an endpoint with `disable_ipv6`. Docker 29 releases it while the container runs, without
 * notifying the network driver.
 */
function withoutIpv6({ ipv6: _ipv6, onLink6: _onLink6, ...rest }: EndpointAddresses): EndpointAddresses {
  if (rest.ipv4 !== undefined) return rest;
  throw new UserError('OPTION_INVALID', 'the sysctl disable_ipv6 leaves the endpoint without an address', {
    hint: 'remove it, or use a network with IPv4',
  });
}

export function parseEndpointRequest(body: PluginBody): EndpointRequest {
  const networkId = readDockerId(body, 'NetworkID');
  const endpointId = readDockerId(body, 'EndpointID');
  const given = bodyObject(body, 'Interface');
  // Rejects invalid port requests before the endpoint is created.
  parsePortRequests(body);
  const mac = bodyString(given, 'MacAddress') || requestedMac(bodyObject(body, 'Options'));
  const addresses = addressesIn(given);
  return {
    networkId,
    endpointId,
    addresses: disablesIpv6(bodyObject(body, 'Options')) ? withoutIpv6(addresses) : addresses,
    ...(mac === '' ? {} : { mac: parseMac(mac) }),
  };
}

export function parseJoinRequest(body: PluginBody): JoinRequest {
  const networkId = readDockerId(body, 'NetworkID');
  const endpointId = readDockerId(body, 'EndpointID');
  const sandbox = bodyString(body, 'SandboxKey');
  if (sandbox === '' || sandbox.length > 4096)
    throw badRequest('SandboxKey is missing', 'send the path of the network namespace');
  return { networkId, endpointId, sandbox };
}
