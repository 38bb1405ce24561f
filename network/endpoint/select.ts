/**
 * Finds the endpoints that a user names on the command line, as in `weir endpoint get web`. The argument is an
 * endpoint's number, a container's name, or at least four characters of a container's ID. A prefix, as in
 * `ipv4:10.210.0.2`, says explicitly what kind of value it is.
 */
import { type api, UserError } from '../../base/core/index.ts';

type Match = (endpoint: api.Endpoint, value: string) => boolean;

const PREFIXES: Record<string, Match> = {
  'container-name': (endpoint, value) => endpoint.containerName === value,
  'container-id': (endpoint, value) => value.length >= 4 && endpoint.containerId.startsWith(value),
  'docker-endpoint': (endpoint, value) => value.length >= 4 && endpoint.endpointId.startsWith(value),
  ipv4: (endpoint, value) => endpoint.ipv4 === value,
  ipv6: (endpoint, value) => endpoint.ipv6 === value,
};

/** Returns the matchers for `id` in order of precedence. The first one that matches an endpoint is used. */
function endpointMatchers(id: string): ((endpoint: api.Endpoint) => boolean)[] {
  if (/^\d{1,5}$/.test(id)) return [(endpoint) => endpoint.id === Number(id)];
  const colon = id.indexOf(':');
  const prefix = id.slice(0, colon);
  const [names, value] = Object.hasOwn(PREFIXES, prefix)
    ? [[prefix], id.slice(colon + 1)]
    : [['container-name', 'container-id'], id];
  return names.map((name) => (endpoint) => value !== '' && PREFIXES[name]!(endpoint, value));
}

/**
 * Returns all endpoints of one container, or a single endpoint. Throws UserError ENDPOINT_NOT_FOUND, or
 * ENDPOINT_AMBIGUOUS if `id` is the start of several container IDs.
 * @error ENDPOINT_NOT_FOUND A command names a container or an endpoint that weir does not find. The container may be
 * stopped, on another host, or on a network where no rules hold, such as a bridge before `weir bridges on`.
 * `weir endpoint list --all-hosts` shows the numbers of all endpoints and the names of their containers.
 */
export function selectEndpoints(endpoints: api.Endpoint[], id: string): api.Endpoint[] {
  for (const matches of endpointMatchers(id)) {
    const found = endpoints.filter(matches);
    const containers = new Set(found.map((endpoint) => endpoint.containerId || endpoint.endpointId));
    if (containers.size > 1) throw ambiguous(found, id);
    if (found.length > 0) return found;
  }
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
