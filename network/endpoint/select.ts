/**
 * Finds the endpoints that a user names on the command line, as in `weir endpoint get web`. The argument is an
 * endpoint's number, a container's name, or at least four characters of a container's ID. A prefix, as in
 * `ipv4:10.210.0.2`, says explicitly what kind of value it is.
 */
import { type api, isStartOfId, selectByContainer, UserError } from '../../base/core/index.ts';

type Match = (endpoint: api.Endpoint, value: string) => boolean;

const PREFIXES: Record<string, Match> = {
  'container-name': (endpoint, value) => endpoint.containerName === value,
  'container-id': (endpoint, value) => isStartOfId(value, endpoint.containerId),
  'docker-endpoint': (endpoint, value) => isStartOfId(value, endpoint.endpointId),
  ipv4: (endpoint, value) => endpoint.ipv4 === value,
  ipv6: (endpoint, value) => endpoint.ipv6 === value,
};

function matchingEndpoints(endpoints: api.Endpoint[], id: string): api.Endpoint[] {
  if (/^\d{1,5}$/.test(id)) return endpoints.filter((endpoint) => endpoint.id === Number(id));
  const [, prefix = '', value = ''] = /^([^:]+):(.+)$/.exec(id) ?? [];
  if (Object.hasOwn(PREFIXES, prefix)) return endpoints.filter((each) => PREFIXES[prefix]!(each, value));
  return selectByContainer(endpoints, id, (each) => ({ id: each.containerId, name: each.containerName }));
}

/**
 * Returns all endpoints of one container, or a single endpoint. Throws UserError ENDPOINT_NOT_FOUND, or
 * ENDPOINT_AMBIGUOUS if `id` is the start of several container IDs.
 * @error ENDPOINT_NOT_FOUND A command names a container or an endpoint that weir does not find. The container may be
 * stopped, on another host, or on a network where no rules hold, such as a bridge before `weir bridges on`.
 * `weir endpoint list --all-hosts` shows the numbers of all endpoints and the names of their containers.
 */
export function selectEndpoints(endpoints: api.Endpoint[], id: string): api.Endpoint[] {
  const found = matchingEndpoints(endpoints, id);
  const containers = new Set(found.map((endpoint) => endpoint.containerId || endpoint.endpointId));
  if (containers.size > 1) throw ambiguous(found, id);
  if (found.length > 0) return found;
  throw new UserError('ENDPOINT_NOT_FOUND', `no endpoint "${id}"`, {
    hint:
      'name it by number, container name or id, or prefix:value with one of ' +
      Object.keys(PREFIXES).join(', '),
  });
}

/**
 * Returns one endpoint. Throws the same errors as `selectEndpoints`, and ENDPOINT_AMBIGUOUS if the container has
 * several.
 */
export function selectEndpoint(endpoints: api.Endpoint[], id: string): api.Endpoint {
  const found = selectEndpoints(endpoints, id);
  if (found.length > 1) throw ambiguous(found, id);
  return found[0]!;
}

/**
 * Returns the identity of a container. All of its endpoints have the same one, except while it joins another network.
 */
export function selectIdentity(endpoints: api.Endpoint[], id: string): api.IdentityRef {
  const found = selectEndpoints(endpoints, id);
  if (new Set(found.map((endpoint) => endpoint.identity.id)).size > 1) throw ambiguous(found, id);
  return found[0]!.identity;
}

/**
 * @error ENDPOINT_AMBIGUOUS The command needs one container or endpoint, but the argument matches several. For example,
 * it is the start of several container IDs, or it names a container that has an endpoint on each of two networks. Write
 * more of the ID, or use one of the endpoint numbers or addresses that the message lists.
 */
function ambiguous(found: api.Endpoint[], id: string): UserError {
  const each = found.map((endpoint) => `${endpoint.id} (${endpoint.containerName} on ${endpoint.network})`);
  return new UserError('ENDPOINT_AMBIGUOUS', `"${id}" matches ${each.length} endpoints`, {
    hint: `use one of these numbers: ${each.join(', ')}`,
  });
}
