/**
 * Finds the entries of `weir.egress-deny` that name a service, and yet leave it open. Rules see a connection to a service
 * only after its translation, as one to the backend. So `db:5432` denies nothing if the service `db` leads to an external
 * server, to containers with other names, or to another port. Nor does the service's address.
 */
import { tryAddress, UserError } from '../../base/core/index.ts';
import type { EndpointView } from '../../network/endpoint/index.ts';
import type { BackendView, ServiceView } from '../../network/service/index.ts';
import { DENY_KEY, DENY_LABEL, splitItem, splitItems, validItem } from '../../policy/index.ts';

interface Sources {
  services: { list(): ServiceView[] };
}

/** Throws UserError POLICY_LABEL_INVALID if the entries of `--deny` have such an entry. */
export function checkDeniedServices({ services }: Sources, denials: string, network: string): void {
  const open = denials === 'none' ? undefined : findOpenService(denials, services.list(), network);
  if (open !== undefined)
    throw new UserError('POLICY_LABEL_INVALID', `--deny ${open.problem}`, { hint: open.hint });
}

/** Returns a warning for `weir status` about the first container whose label has such an entry. */
export function deniedServiceWarning(
  parts: Sources & { endpoints: { list(): readonly EndpointView[] } },
): string | undefined {
  let services: ServiceView[] | undefined;
  for (const { containerName, network, labels } of parts.endpoints.list()) {
    const denials = labels.find((label) => label.startsWith(`${DENY_LABEL}=`))?.slice(DENY_LABEL.length + 1);
    const open = denials && findOpenService(denials, (services ??= parts.services.list()), network);
    if (open) return `label ${DENY_KEY} of ${containerName}: ${open.problem} (${open.hint})`;
  }
  return undefined;
}

function findOpenService(
  denials: string,
  services: readonly ServiceView[],
  network: string,
): { problem: string; hint: string } | undefined {
  const entries = splitItems(denials).filter((entry) => validItem(entry) !== undefined);
  for (const { name, addresses, port, backends } of services.filter((each) => each.network === network)) {
    const entry = entries.find((each) => covers(each, [name, ...addresses], port));
    if (entry === undefined) continue;
    const open = backends.find(
      (backend) => !entries.some((each) => covers(each, namesOf(backend), backend.port)),
    );
    if (open !== undefined)
      return {
        problem: `${JSON.stringify(entry)} does not deny the service ${name}, because rules apply to its backends`,
        hint: `write ${namesOf(open)[0]!.replace(/.*:.*/, '[$&]')}:${open.port}`,
      };
  }
  return undefined;
}

/** Returns what an entry can call a backend, the most lasting name first. A rule for an address matches no container. */
function namesOf({ member, address }: BackendView): string[] {
  if (member === undefined) return [address];
  const { labels, containerName } = member;
  const inStack = labels['com.docker.swarm.service.name']?.replace(
    `${labels['com.docker.stack.namespace']}_`,
    '',
  );
  return [
    labels['com.docker.compose.service'],
    inStack,
    labels['com.docker.swarm.service.name'],
    containerName,
  ].filter((each) => each !== undefined);
}

/** Whether an entry has one of the names or addresses, and the port. */
function covers(entry: string, names: readonly string[], port: number): boolean {
  const { peer, port: ports = '0-65535' } = splitItem(entry);
  const [first = 0, last = first] = ports.split('-').map(Number);
  const address = tryAddress(peer.replace(/^\[|\]|\/(32|128)\]?$/g, ''));
  return names.includes(address ?? peer) && first <= port && port <= last;
}
