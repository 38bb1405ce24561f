/**
 * Plans `weir adopt` for one Compose project: which of its bridge networks move to weir, and into which Compose file
 * `driver: weir` is written for each. Without that line, Compose would create a bridge again after the next
 * `docker compose down`. If the project uses a network that another project defines, the line goes into that other
 * project's file.
 */
import { isDeepStrictEqual } from 'node:util';
import { CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { upCommand } from '../compose/commands.ts';
import { requireWritable, usualOverride } from '../compose/files.ts';
import { definingFile, fileFor } from '../compose/includes.ts';
import { NotEditable, yamlKey } from '../compose/marked-lines.ts';
import { askCompose, type ComposeConfig, ComposeRefused, guessConfig } from '../compose/program.ts';
import type { Project } from '../compose/project.ts';
import { shellWord } from '../compose/shell-word.ts';
import { endpointsOf, type Network, NETWORK_KEY, PROJECT } from '../docker.ts';
import type { FileChange } from '../move/journal.ts';
import { textAt } from '../move/reach.ts';
import { type Finding, type Inventory, mergeFiles, type Part, type Skipped } from './plan.ts';

/** One `driver: weir` that weir writes: the file's path, and the network's key in that file and name in Docker. */
type Written = api.AdoptedProject['files'][number];

/** Returns whether a network can be replaced. Docker's own bridges, and the networks of a swarm, cannot. */
function isMovable({ Name, Driver, Scope }: Network): boolean {
  return Driver === 'bridge' && Scope === 'local' && !['bridge', 'docker_gwbridge'].includes(Name);
}

/**
 * Returns the file for a network's driver. It has to be one that the user's usual command reads: the last file of that
 * command, or a new override if the command is a plain `docker compose` and reads none yet.
 */
function fileForDriver({ files, namedBy }: Project, { isCompose1 }: ComposeConfig, key: string): string {
  const last = namedBy === 'default' && files.length === 1 ? usualOverride(files[0]!) : files.at(-1)!;
  return (
    (isCompose1 ? definingFile(files, ['networks', key]) : undefined) ?? fileFor(last, ['networks', key])
  );
}

/**
 * Returns the file in which each bridge that the project defines gets the driver; with `names`, only for those
 * networks. Throws CommandError.
 */
function driversOf(
  project: Project,
  config: ComposeConfig,
  names?: readonly string[],
): { written: Written[]; files: FileChange[] } {
  const bridges = config.networks.filter(
    ({ name, driver, isExternal }) => driver === 'bridge' && !isExternal && (names?.includes(name) ?? true),
  );
  try {
    const written = bridges.map(({ key, name }) => ({
      path: fileForDriver(project, config, key),
      key,
      network: name,
    }));
    const files = mergeFiles(
      written.map(({ path, key }) => ({ path, before: [], after: [key], version: config.version })),
    );
    for (const change of files) {
      requireWritable(change.path);
      // Try the edit without writing it, so that a file that cannot be edited fails during planning.
      textAt('after', change);
    }
    return { written, files };
  } catch (error) {
    if (error instanceof NotEditable) throw new CommandError(`cannot read its files: ${error.message}`);
    throw error;
  }
}

/** Returns the YAML lines that the user can add by hand to give these networks weir's driver. */
function byHand(keys: readonly string[]): string[] {
  return keys.length === 0
    ? []
    : ['networks:', ...keys.flatMap((key) => [`  ${yamlKey(key)}:`, '    driver: weir'])];
}

/** Returns the networks that Compose has created for the project with this name. */
function ownNetworks({ networks }: Inventory, name: string | undefined): Network[] {
  return networks.filter((network) => name !== undefined && network.Labels?.[PROJECT] === name);
}

/** Returns the networks that a project defines, names as external, or has containers on. */
export function usedNetworks(
  inventory: Inventory,
  { name, networks }: Pick<ComposeConfig, 'name' | 'networks'>,
): Network[] {
  const containers = inventory.containers.filter(({ Config }) => Config.Labels?.[PROJECT] === name);
  const names = new Set([
    ...networks.map((each) => each.name),
    ...containers.flatMap((each) => Object.keys(endpointsOf(each))),
  ]);
  const created = ownNetworks(inventory, name);
  return inventory.networks.filter((network) => names.has(network.Name) || created.includes(network));
}

type Foreign = Pick<Part, 'networks' | 'files' | 'findings'> & { written: Written[] };

/**
 * Plans the move of a network that the project does not define. The driver goes into the file of the project that does;
 * if that fails, the network stays on the bridge.
 */
async function foreignNetwork(network: Network, inventory: Inventory): Promise<Foreign> {
  const name = network.Labels?.[PROJECT];
  const owner = inventory.projects.find((project) => project.name === name);
  if (owner === undefined) {
    const text = `${network.Name} belongs to the project ${name}, which is down, and would create it as a bridge again`;
    const finding: Finding = {
      kind: 'shared-network',
      level: 'note',
      text,
      remedy: `in its folder, run weir adopt -p ${shellWord(name ?? '')} too, with each -f that you give Compose`,
    };
    return { networks: [network], files: [], written: [], findings: name === undefined ? [] : [finding] };
  }
  try {
    const drivers = driversOf(owner, await askCompose(owner, inventory.env), [network.Name]);
    return { networks: [network], ...drivers, findings: [] };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const text = `${network.Name} stays on the bridge, because it belongs to the project ${name}, and ${error.message}`;
    const finding: Finding = {
      kind: 'shared-network',
      level: 'note',
      text,
      remedy: 'give it `driver: weir` in that project',
    };
    return { networks: [], files: [], written: [], findings: [finding] };
  }
}

/** Plans one project: the networks that move, the edits of files, and the record that the agent keeps for an undo. */
async function partFor(given: Project, config: ComposeConfig, inventory: Inventory): Promise<Part> {
  const project = { ...given, name: config.name };
  const used = usedNetworks(inventory, config);
  const isOwn = (network: Network): boolean => network.Labels?.[PROJECT] === config.name;
  const ownDrivers = driversOf(project, config, inventory.isEdited ? [] : undefined);
  const bridges = used.filter(isMovable);
  const foreign = await Promise.all(
    bridges.filter((each) => !isOwn(each)).map((each) => foreignNetwork(each, inventory)),
  );
  const networks = [...bridges.filter(isOwn), ...foreign.flatMap((each) => each.networks)];
  const written = [...ownDrivers.written, ...foreign.flatMap((each) => each.written)];
  const earlierRecord = inventory.records.find(({ name }) => name === config.name);
  // Also record the shared networks that another project has moved, so that undoing that project leaves them on weir.
  const shared = used.filter(({ Name }) =>
    inventory.records.some((record) => record.networks.includes(Name)),
  );
  const names = [
    ...[...networks, ...shared].map(({ Name }) => Name),
    ...written.map(({ network }) => network),
  ];
  const isNew = (entry: Written): boolean =>
    earlierRecord?.files.some((each) => isDeepStrictEqual(each, entry)) !== true;
  return {
    record: {
      name: config.name,
      folder: project.folder,
      command: upCommand(project, config),
      networks: [...new Set([...(earlierRecord?.networks ?? []), ...names])].toSorted(),
      files: [...(earlierRecord?.files ?? []), ...written.filter(isNew)],
    },
    read: { project, config },
    networks,
    files: mergeFiles([...ownDrivers.files, ...foreign.flatMap((each) => each.files)]),
    findings: foreign.flatMap((each) => each.findings),
  };
}

/** Describes an error of `askCompose` after the user's own edit, if the project's next `up` would fail with it too. */
export function editFindings(project: string, error: unknown): Finding[] {
  if (!(error instanceof ComposeRefused)) return [];
  const remedy = 'correct the files; if they need variables of your shell, use sudo -E';
  return [{ kind: 'files', level: 'breaks', text: `${project}: ${error.message}`, remedy }];
}

function skip(
  project: Project,
  config: ComposeConfig | undefined,
  inventory: Inventory,
  reason: string,
): Skipped {
  const used = usedNetworks(inventory, config ?? { name: project.name ?? '', networks: [] });
  const existing = ownNetworks(inventory, project.name).filter(isMovable);
  const keys =
    config?.networks
      .filter(({ driver, isExternal }) => driver === 'bridge' && !isExternal)
      .map(({ key }) => key) ?? existing.flatMap(({ Labels }) => Labels?.[NETWORK_KEY] ?? []);
  return {
    project: config?.name ?? project.name ?? project.folder,
    reason,
    byHand: byHand(keys.toSorted()),
    external: used
      .filter((network) => isMovable(network) && !existing.includes(network))
      .map(({ Name }) => Name),
  };
}

/**
 * Resolves to the plan for one project (a `Part` of the whole plan), or to the reason why weir cannot switch it, with
 * the lines that the user can add by hand.
 */
export async function planAdoption(project: Project, inventory: Inventory): Promise<Part | Skipped> {
  let config: ComposeConfig | undefined;
  try {
    config = await askCompose(project, inventory.env);
    return await partFor(project, config, inventory);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    if (inventory.isEdited && config === undefined && project.name !== undefined) {
      const guessed = { ...guessConfig(project, inventory.env), networks: [] };
      const part = await partFor(project, guessed, inventory);
      return { ...part, read: undefined, findings: [...part.findings, ...editFindings(project.name, error)] };
    }
    return skip(project, config, inventory, error.message);
  }
}
