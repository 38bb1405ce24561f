/**
 * `weir adopt` switches the networks of Compose projects from Docker's bridge driver to weir, and first shows a plan of
 * what it is going to do. This file has the types of that plan, and groups its work.
 *
 * A `Part` is the work for one project. Parts that share a network, a file or a container form one `Move`, which
 * succeeds or is rolled back as a whole. For example, two projects on the network `proxy` are one move, because
 * replacing that network restarts the containers of both.
 */
import type { api } from '../../../base/core/index.ts';
import type { ComposeConfig } from '../compose/program.ts';
import type { Project } from '../compose/project.ts';
import type { Container, Network } from '../docker.ts';
import type { FileChange } from '../move/journal.ts';

/** Something about a stack that differs between a bridge and weir. */
export interface Finding {
  /** A word for scripts, such as `firewall`. */
  kind: string;
  /** `opens` and `breaks` stop the move unless the user passes `--force`, and `blocks` stops it in any case. */
  level: 'note' | 'opens' | 'breaks' | 'blocks';
  text: string;
  remedy: string;
}

/** The part of a plan that concerns one project. */
export interface Part {
  /** The project's record after an adoption, or the one that an undo removes. */
  record: api.AdoptedProject;
  /** The project as Compose has read it. Undefined in an undo, or with `--edited`, if Compose cannot read it. */
  read: { project: Project; config: ComposeConfig } | undefined;
  /** Set if its networks also leave weir's IPAM driver, so that the project no longer needs weir. */
  leavesWeir?: boolean;
  /** The existing networks that get another driver. */
  networks: Network[];
  files: FileChange[];
  findings: Finding[];
}

/** Projects that share a network, a file or a container, and therefore move together. */
export interface Move {
  parts: Part[];
  networks: Network[];
  files: FileChange[];
  containers: Container[];
  /** The projects of these containers, as far as Compose can read them. */
  configs: ComposeConfig[];
  findings: Finding[];
}

/** A project that weir cannot change. */
export interface Skipped {
  project: string;
  reason: string;
  /** The lines to add to its Compose file; empty if none would help. */
  byHand: string[];
  /** The names of the networks that it uses without defining them, and that remain bridges. */
  external: string[];
}

export interface Plan {
  action: 'adopt' | 'undo';
  moves: Move[];
  skipped: Skipped[];
}

/** The state of the host. */
export interface Inventory {
  networks: Network[];
  containers: Container[];
  /** All projects that have containers. */
  projects: Project[];
  /** The agent's records of the projects that were adopted earlier. */
  records: api.AdoptedProject[];
  /** Whether the user has changed the drivers in the files (`--edited`). */
  isEdited: boolean;
  env: Record<string, string | undefined>;
}

export const titleOf = ({ parts }: Move): string => parts.map(({ record }) => record.name).join(', ');

/** Returns the names of the networks that have no driver of weir after a move, not even for IPAM. */
export const leavingWeir = ({ parts, networks }: Move): string[] =>
  parts.some(({ leavesWeir }) => leavesWeir) ? networks.map(({ Name }) => Name) : [];

/** Merges the changes of the same file. */
export function mergeFiles(changes: readonly FileChange[]): FileChange[] {
  const byPath = new Map<string, FileChange>();
  for (const change of changes) {
    const { before = [], after = [] } = byPath.get(change.path) ?? {};
    const union = (a: string[], b: string[]): string[] => [...new Set([...a, ...b])];
    byPath.set(change.path, {
      ...change,
      before: union(before, change.before),
      after: union(after, change.after),
    });
  }
  return [...byPath.values()];
}

/**
 * Groups the parts that share a network, a file or a container into one move. `containersOn` lists the containers on
 * networks.
 */
export function groupParts(
  parts: readonly Part[],
  containersOn: (networks: string[]) => Container[],
): Move[] {
  const keysOf = ({ networks, files }: Part): string[] => [
    ...networks.map(({ Id }) => Id),
    ...files.map(({ path }) => path),
    ...containersOn(networks.map(({ Name }) => Name)).map(({ Id }) => Id),
  ];
  let groups: { parts: Part[]; keys: string[] }[] = [];
  for (const part of parts) {
    const keys = keysOf(part);
    const joined = groups.filter((group) => group.keys.some((key) => keys.includes(key)));
    const merged = {
      parts: [...joined.flatMap((each) => each.parts), part],
      keys: [...joined.flatMap((each) => each.keys), ...keys],
    };
    groups = [...groups.filter((group) => !joined.includes(group)), merged];
  }
  return groups.map(({ parts: grouped }) => {
    const networks = [...new Set(grouped.flatMap((part) => part.networks))];
    return {
      parts: grouped,
      networks,
      files: mergeFiles(grouped.flatMap((part) => part.files)),
      containers: containersOn(networks.map(({ Name }) => Name)),
      configs: grouped.flatMap(({ read }) => read?.config ?? []),
      findings: grouped.flatMap((part) => part.findings),
    };
  });
}
