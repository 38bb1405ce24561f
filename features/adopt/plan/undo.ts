/**
 * Plans `weir adopt --undo` for one Compose project: which of its networks go back to Docker's bridge, and from which
 * Compose files `driver: weir` is removed. It works from the record that the agent stored when the project was adopted
 * (../records.ts).
 */
import { CommandError } from '../../../base/command/index.ts';
import type { api } from '../../../base/core/index.ts';
import { readText, requireWritable } from '../compose/files.ts';
import { askCompose, type ComposeConfig } from '../compose/program.ts';
import { type Network, PROJECT } from '../docker.ts';
import { textAt } from '../move/reach.ts';
import { editFindings, usedNetworks } from './adoption.ts';
import { type Finding, type Inventory, mergeFiles, type Part, type Skipped } from './plan.ts';

const needsWeir = ({ Driver, IPAM, Scope }: Network): boolean =>
  Scope === 'local' && (Driver === 'weir' || (Driver === 'bridge' && IPAM.Driver === 'weir'));

/** Returns the records as if weir had also adopted the networks to which users have given its drivers themselves. */
export function withUnrecorded(inventory: Inventory): api.AdoptedProject[] {
  const records = new Map(inventory.records.map((record) => [record.name, record]));
  for (const project of inventory.projects) {
    const { name = '', folder } = project;
    const used = usedNetworks(inventory, { name, networks: [] })
      .filter(needsWeir)
      .map(({ Name }) => Name);
    const record = records.get(name) ?? {
      name,
      folder,
      command: '',
      networks: [],
      files: [],
    };
    if (used.length > 0)
      records.set(name, { ...record, networks: [...new Set([...record.networks, ...used])] });
  }
  return [...records.values()];
}

/** Finds the networks of a project whose `driver: weir` the user has written, so that an undo cannot remove it. */
function ofOwnDrivers(
  project: string,
  networks: readonly Network[],
  config: ComposeConfig | undefined,
  { records }: Inventory,
): Finding[] {
  const written = new Set(records.flatMap(({ files }) => files).map(({ network }) => network));
  return networks
    .filter(({ Name, Labels }) => Labels?.[PROJECT] === project && !written.has(Name))
    .filter(
      ({ Name }) => config?.networks.some(({ name, driver }) => name === Name && driver === 'weir') ?? true,
    )
    .map(({ Name }) => ({
      kind: 'files',
      level: 'breaks',
      text: `${Name}: weir has not written its \`driver: weir\`, so that stays, and a later deployment needs weir again`,
      remedy: `remove it from the files of ${project}, and add --edited to this command`,
    }));
}

/**
 * Plans the undo of one project. `undone` are all projects that are being undone. A network stays on weir while another
 * adopted project uses it, unless this project defines it.
 */
export async function planUndo(
  record: api.AdoptedProject,
  undone: readonly api.AdoptedProject[],
  inventory: Inventory,
): Promise<Part | Skipped> {
  const staying = inventory.records.filter((each) => !undone.some(({ name }) => name === each.name));
  // Returns the adopted projects that keep a network on weir; none if the project being undone defines it.
  const usersOf = (name: string): string[] =>
    inventory.networks.some(({ Name, Labels }) => Name === name && Labels?.[PROJECT] === record.name)
      ? []
      : staying.filter(({ networks }) => networks.includes(name)).map((each) => each.name);
  const backToBridge = record.networks.filter((name) => usersOf(name).length === 0);
  // Search all records: the `driver: weir` line for this project's network may stem from another project's adoption.
  const written = inventory.records
    .flatMap(({ files }) => files)
    .filter(({ network }) => backToBridge.includes(network));
  const findings = record.networks
    .filter((name) => !backToBridge.includes(name))
    .map((name): Finding => ({
      kind: 'shared-network',
      level: 'note',
      text: `${name} stays on weir for ${usersOf(name).join(', ')}`,
      remedy: 'undo these projects too, or pass --all',
    }));
  try {
    const existing = written.filter(({ path }) => readText(path) !== undefined);
    const project = inventory.projects.find(({ name }) => name === record.name);
    const onUnread = (error: unknown): undefined => {
      if (inventory.isEdited) findings.push(...editFindings(record.name, error));
    };
    const config = project && (await askCompose(project, inventory.env).catch(onUnread));
    const files = mergeFiles(
      existing.map(({ path, key }) => ({ path, before: [key], after: [], version: config?.version })),
    );
    for (const change of files) {
      requireWritable(change.path);
      // Try the edit without writing it, so that a file that cannot be edited fails during planning.
      textAt('after', change);
    }
    const networks = inventory.networks.filter(
      (each) =>
        backToBridge.includes(each.Name) && (inventory.isEdited ? needsWeir(each) : each.Driver === 'weir'),
    );
    if (!inventory.isEdited) findings.push(...ofOwnDrivers(record.name, networks, config, inventory));
    return {
      record: { ...record, networks: backToBridge },
      read: project && config && { project, config },
      leavesWeir: inventory.isEdited,
      networks,
      files,
      findings,
    };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const reason = `${error.message}; remove the lines with the comment "weir adopt" there, and run this again`;
    return { project: record.name, reason, byHand: [], external: [] };
  }
}
