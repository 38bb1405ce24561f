/** Finds the names of the containers that `weir cut` was given, and refuses those on which a rule would have no effect. */
import { type api, type ContainerIdentifiers, findContainer, UserError } from '../../base/core/index.ts';
import { BRIDGES_OFF } from '../ps/index.ts';

export type Target = ContainerIdentifiers;

export interface TargetSources {
  /** Returns the containers on weir networks that this host knows without asking, with their hosts. */
  connected: () => (Target & { node: string })[];
  /** Returns all containers of this host's Docker, also the stopped ones. */
  existing: () => Promise<Target[]>;
  ps: { list(): Promise<api.ContainerList> };
}

/** More than other commands need, because a mistyped name must not cut off another container. */
const MIN_ID_DIGITS = 12;

export function findTarget<T extends Target>(all: readonly T[], given: string): T | undefined {
  return findContainer(all, given, MIN_ID_DIGITS);
}

/**
 * Asks Docker and other hosts only if it must, so that a dead one does not delay the cut.
 * @error CONTAINER_NOT_FOUND `weir cut` has got a name or ID that no container has. `weir ps` shows the names. An ID
 * needs at least 12 digits.
 */
export async function targetNames(sources: TargetSources, given: readonly string[]): Promise<string[]> {
  const connected = sources.connected();
  let list: api.ContainerList | undefined;
  const lookUp = async (text: string): Promise<Target> => {
    const { containers, unavailable } = (list ??= await sources.ps.list());
    const running = findTarget(containers.filter(mayBeOnWeir), text) ?? findTarget(containers, text);
    if (running !== undefined && !mayBeOnWeir(running)) throw refusal(running);
    const found = running ?? findTarget(await sources.existing(), text);
    if (found !== undefined) return found;
    const silent = unavailable.map(({ node }) => node).join(', ');
    throw new UserError('CONTAINER_NOT_FOUND', `no container ${JSON.stringify(text)}`, {
      hint:
        silent === '' ? '`weir ps` shows the names' : `it may be on a host that cannot be asked: ${silent}`,
    });
  };
  const names = new Set<string>();
  for (const text of given) names.add((findTarget(connected, text) ?? (await lookUp(text))).name);
  return [...names];
}

/** A container that keeps restarting has no interface between its starts, and so an unknown state. */
function mayBeOnWeir({ isOnWeir, egress, cutOff }: api.ListedContainer): boolean {
  return isOnWeir || cutOff !== undefined || egress.state === 'unknown';
}

/**
 * @error CUT_REFUSED `weir cut` has got a container without an interface of its own to which rules
 * apply. Nothing was changed. If it uses the network of another container, cut that one. If it is on a
 * bridge, run `weir bridges on` first. Otherwise stop it.
 */
function refusal({ name, networkOf, advice }: api.ListedContainer): UserError {
  const first = advice?.includes(BRIDGES_OFF) ? 'first run `weir bridges on`, or ' : '';
  const [reason, hint] =
    networkOf === undefined
      ? [
          'is on no network where rules hold',
          `${first}use \`docker pause ${name}\` or \`docker stop ${name}\``,
        ]
      : [`uses the network of ${networkOf}`, `\`weir cut ${networkOf}\` cuts off both`];
  return new UserError('CUT_REFUSED', `nothing was cut: ${name} ${reason}`, { hint });
}
