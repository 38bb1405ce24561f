/**
 * Decides in which order containers start again after `weir adopt` has stopped them to replace their networks. weir
 * starts them through Docker's API, so it must keep Compose's order itself. A container starts after those in its
 * `depends_on`, after those whose namespaces it shares, and after those with fixed addresses on its networks. A
 * "member" is one of the containers that restart, as recorded beforehand (journal.ts).
 */
import { addressBytes, isObject } from '../../../base/core/index.ts';
import { valueAt } from '../compose/marked-lines.ts';
import type { ComposeConfig } from '../compose/program.ts';
import { type Container, endpointsOf, PROJECT, SERVICE } from '../docker.ts';
import { hostsOf, isMeant, type Member } from './journal.ts';

/** The containers that must start before a given one, each with whether it must also be healthy by then. */
type Follows = Member['follows'];

/** Returns a service's `depends_on` by the names of project and service. Each value is the condition. */
export type DependsOn = (project: string, service: string) => Record<string, string> | undefined;

/** Returns a function that reads `depends_on` from the Compose files, because Compose 1 has no label for it. */
export function dependsOnIn(configs: readonly ComposeConfig[]): DependsOn {
  return (project, service) => {
    const content = configs.find(({ name }) => name === project)?.content;
    const found = valueAt(content, ['services', service, 'depends_on']);
    const names = Array.isArray(found) ? found.map(String) : Object.keys(isObject(found) ? found : {});
    return Object.fromEntries(names.map((name) => [name, String(valueAt(found, [name, 'condition']))]));
  };
}

/**
 * Returns a container's dependencies. Compose 2 puts them in a label:
 * `db:service_healthy:false,cache:service_started:false`.
 */
function dependencies(
  { Config: { Labels } }: Container,
  dependsOnInFiles: DependsOn,
): Record<string, string> {
  const label = Labels?.['com.docker.compose.depends_on'];
  if (!label) return dependsOnInFiles(Labels?.[PROJECT] ?? '', Labels?.[SERVICE] ?? '') ?? {};
  return Object.fromEntries(label.split(',').map((entry) => entry.split(':', 2)));
}

/** Returns the containers that this one needs: those of its `depends_on`, and those whose namespaces it shares. */
function required(container: Container, all: readonly Container[], dependsOnInFiles: DependsOn): Follows {
  const conditions = new Map(Object.entries(dependencies(container, dependsOnInFiles)));
  return all.flatMap((other) => {
    const labels = other.Config.Labels ?? {};
    const isOfProject = labels[PROJECT] === container.Config.Labels?.[PROJECT];
    const condition = isOfProject ? conditions.get(labels[SERVICE] ?? '') : undefined;
    const isHost = hostsOf(container).some((reference) => isMeant(other, reference));
    return condition !== undefined || isHost
      ? { id: other.Id, mustBeHealthy: condition === 'service_healthy' }
      : [];
  });
}

/**
 * Returns the containers with fixed addresses that must start before this one. Otherwise Docker could give one of their
 * addresses to this container.
 */
function ownersOfAddresses(container: Container, all: readonly Container[]): Follows {
  const isFixed = (each: Container, network: string): boolean => {
    const { IPv4Address, IPv6Address } = endpointsOf(each)[network]?.IPAMConfig ?? {};
    return Boolean(IPv4Address || IPv6Address);
  };
  const dynamic = Object.keys(endpointsOf(container)).filter((network) => !isFixed(container, network));
  const owners = all.filter((other) => dynamic.some((network) => isFixed(other, network)));
  return owners.map(({ Id }) => ({ id: Id, mustBeHealthy: false }));
}

/** Returns, for each container, the containers that start before it. Skips dependencies that would form a cycle. */
export function startOrder(all: readonly Container[], dependsOnInFiles: DependsOn): Map<string, Follows> {
  const order = new Map<string, Follows>(all.map(({ Id }) => [Id, []]));
  const leadsTo = (from: string, to: string): boolean => {
    const reached = new Set([from]);
    for (const id of reached) for (const next of order.get(id) ?? []) reached.add(next.id);
    return reached.has(to);
  };
  const add = (id: string, earlier: Follows): void => {
    for (const each of earlier) if (!leadsTo(each.id, id)) order.get(id)!.push(each);
  };
  for (const container of all) add(container.Id, required(container, all, dependsOnInFiles));
  for (const container of all) add(container.Id, ownersOfAddresses(container, all));
  return order;
}

const firstAddress = ({ addresses = {} }: Member): Buffer =>
  addressBytes(Object.values(addresses)[0]?.[0] ?? '::');

/** Sorts members by address. Started in this order, they need the fewest placeholders. */
export function byAddress(members: readonly Member[]): Member[] {
  return members.toSorted((a, b) => firstAddress(a).compare(firstAddress(b)));
}

/**
 * Runs `step` for each member, as soon as the steps of the members that `earlier` returns have ended. All steps run,
 * even after a failure, so that nothing is still in progress afterwards. Resolves to the failures.
 */
export async function inOrder(
  members: readonly Member[],
  earlier: (member: Member) => Member[],
  step: (member: Member) => Promise<void>,
): Promise<string[]> {
  const failures: string[] = [];
  const runs = new Map<Member, Promise<void>>();
  const run = (member: Member): Promise<void> => {
    const started =
      runs.get(member) ??
      Promise.all(earlier(member).map(run))
        .then(() => step(member))
        .catch((error: Error) => void failures.push(`${member.name}: ${error.message}`));
    runs.set(member, started);
    return started;
  };
  await Promise.all(members.map(run));
  return failures;
}
