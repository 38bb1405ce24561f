/**
 * Builds two warnings for users whose egress rules have DNS names, for cases in which the rules do not have the effect
 * that they seem to have:
 * - `allowedProxies`: a rule allows the HTTP proxy in a container's environment, such as `HTTPS_PROXY`. Through that
 *   proxy, the container can reach names that its rules do not allow.
 * - `refusedNames`: a rule allows a name, but the container cannot reach its new addresses, because weir has reached a
 *   limit of resolved addresses.
 *
 * Rules select the container by its identity.
 */
import { RESERVED } from '../../base/identity/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import type { Datapath, Owner } from '../../network/datapath/index.ts';
import type { Endpoints } from '../../network/endpoint/index.ts';
import { allowedProxyWarning, type ProxyHost, RuleIndex, SERVICE_LABELS } from '../../policy/index.ts';
import type { LearnedNames } from './learned/learned-names.ts';

interface Sources {
  datapath: Datapath;
  learnedNames: LearnedNames;
  files: DockerFiles;
}

/** Returns a warning for each rule that allows a container's own HTTP proxy, with all containers that it concerns. */
export function allowedProxies(parts: Sources): string[] {
  const variables = parts.files.proxyVariables();
  if (variables.size === 0) return [];
  const { endpoints, enforcement } = parts.datapath;
  const containers = new Map<string, Set<string>>();
  for (const { owner } of endpoints.list()) {
    const proxyVariables = owner && variables.get(owner.containerId);
    if (owner === undefined || proxyVariables === undefined) continue;
    const rules = RuleIndex.of(enforcement.compiled.rules).selecting({
      id: owner.identity,
      labels: owner.labels,
    });
    const warning = allowedProxyWarning(rules, proxyVariables, (host) => resolve(parts, host));
    if (warning !== undefined)
      containers.set(warning, (containers.get(warning) ?? new Set<string>()).add(owner.containerName));
  }
  return [...containers].map(([warning, names]) => `${[...names].toSorted().join(', ')}: ${warning}`);
}

/**
 * Returns what a rule could name to allow the proxy `host`: the addresses to which that name has resolved, and as
 * `peers` either this machine or the containers that have `host` as their name, service name or address.
 */
function resolve({ datapath, learnedNames }: Sources, host: string): ProxyHost {
  const addresses = learnedNames.addressesOf(host);
  const hasProxyName = ({ containerName, labels }: Owner): boolean =>
    containerName === host || SERVICE_LABELS.some((key) => labels.includes(`${key}=${host}`));
  const containers = datapath.endpoints
    .list()
    .flatMap(({ owner, addresses: endpointAddresses }) =>
      owner && (hasProxyName(owner) || endpointAddresses.includes(host))
        ? { id: owner.identity, labels: owner.labels }
        : [],
    );
  const isThisHost = [host, ...addresses].some((each) => datapath.ipcache.sources.host.includes(each));
  return { addresses, peers: isThisHost ? [{ id: RESERVED.host, labels: [] }] : containers };
}

/** Warns about addresses of allowed DNS names that a limit keeps unreachable. */
export function refusedNames({
  learnedNames,
  endpoints,
}: {
  learnedNames: LearnedNames;
  endpoints: Endpoints;
}): string | undefined {
  const refused = learnedNames.refused();
  const last = refused.at(-1);
  if (last === undefined) return undefined;
  const container = endpoints.list().find(({ containerId }) => containerId === last.container)?.containerName;
  const others = refused.length > 1 ? ` and ${refused.length - 1} other names` : '';
  return `${container ?? 'a container'} cannot reach new addresses of ${last.name}${others}: ${last.reason}`;
}
