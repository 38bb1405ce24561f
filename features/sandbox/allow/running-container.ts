/**
 * Finds a running container of this host by the name or ID that the user has given to `weir allow`, and lists its
 * endpoints. In this file, as in Docker's API, `sandbox` is a container's network namespace, not a container of
 * `weir run`.
 */
import { selectByContainer, UserError } from '../../../base/core/index.ts';
import type { EndpointView, Endpoints } from '../../../network/endpoint/index.ts';

export interface RunningContainer {
  containerId: string;
  containerName: string;
  sandbox: string;
  identity: number;
}

export type ContainerEndpoint = Pick<
  EndpointView,
  'containerId' | 'containerName' | 'ipv4' | 'ipv6' | 'state' | 'identity'
>;

/** What sandboxes read of the endpoints of this host. */
export interface ContainerEndpoints extends Pick<Endpoints, 'sandboxOf'> {
  list(): ContainerEndpoint[];
}

interface Sources {
  endpoints: ContainerEndpoints;
}

function findSandbox({ endpoints }: Sources, { ipv4, ipv6, state }: ContainerEndpoint): string | undefined {
  return state === 'creating' || state === 'disconnecting' ? undefined : endpoints.sandboxOf(ipv4 || ipv6);
}

/** Returns the endpoints that have joined a network namespace. */
export function ownersIn(parts: Sources, sandbox: string): ContainerEndpoint[] {
  return parts.endpoints.list().filter((endpoint) => findSandbox(parts, endpoint) === sandbox);
}

/**
 * Finds a running container by its name or the start of its ID. Throws UserError ENDPOINT_NOT_FOUND or
 * ENDPOINT_AMBIGUOUS.
 */
export function runningContainer(parts: Sources, id: string): RunningContainer {
  const ready = parts.endpoints.list().filter(({ state }) => state === 'ready');
  const [found, ...others] = selectByContainer(ready, id, (each) => ({
    id: each.containerId,
    name: each.containerName,
  }));
  const sandbox = found && findSandbox(parts, found);
  if (found === undefined || sandbox === undefined)
    throw new UserError(
      'ENDPOINT_NOT_FOUND',
      `no container ${JSON.stringify(id)} runs on this host where rules hold`,
      {
        hint: 'write its name or ID, as "docker ps" shows it',
      },
    );
  const { containerId, containerName, identity } = found;
  if (others.some((other) => other.containerId !== containerId))
    throw new UserError('ENDPOINT_AMBIGUOUS', `"${id}" is the start of several IDs`, {
      hint: 'write more of it',
    });
  return { containerId, containerName, sandbox, identity };
}
