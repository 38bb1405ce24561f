/**
 * `weir cni install shop` writes a CNI configuration for the network `shop`, usually into /etc/cni/net.d. This file
 * chooses the names of such files. They matter because `ctr --cni` and containerd's Kubernetes interface (CRI) use only
 * the file whose name sorts first. Installing a network must not change that default by accident, while `--default`
 * must change it. For example, `--default shop` writes `00-weir-shop.conflist`.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { UserError } from '../../../base/core/index.ts';
import type { InstalledFiles } from './installed-files.ts';

/**
 * The prefixes of file names. `chosen` is for the network of `--default`, and sorts before other files. `first` is for
 * the first network in an empty folder, and sorts before files without a number. `other` is for the rest, and sorts
 * after files with a number.
 */
const PREFIXES = { chosen: '00-', first: '90-', other: '' };

interface Request {
  folder: string;
  networks: readonly string[];
  isDefault: boolean;
}

export interface Placement {
  network: string;
  path: string;
  /** The file's current path, if it has to be renamed. */
  from?: string;
}

export function cniConfiguration(name: string, cniVersion: string): string {
  const capabilities = { portMappings: true, dns: true, ips: true, mac: true, aliases: true };
  return `${JSON.stringify({ cniVersion, name, plugins: [{ type: 'weir', capabilities }] }, undefined, 2)}\n`;
}

/** Returns the paths in the order in which runtimes read them. */
export function configurationsIn(folder: string): string[] {
  const names = existsSync(folder) ? readdirSync(folder) : [];
  return names.flatMap((name) => (/\.(conf|conflist|json)$/.test(name) ? join(folder, name) : [])).toSorted();
}

/** Returns the name of the network in a file; undefined if the file is not a configuration. */
export function networkIn(path: string): string | undefined {
  try {
    const value: unknown = JSON.parse(readFileSync(path, 'utf8'));
    return value instanceof Object && 'name' in value ? String(value.name) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns where the files of the networks belong, and the former default if it has to move. With `isDefault` the first
 * network becomes the default. Throws UserError CNI_FILE_CONFLICT.
 */
export function placeConfigurations(request: Request, files: InstalledFiles): Placement[] {
  const { folder, networks, isDefault } = request;
  const present = configurationsIn(folder);
  const weirPaths = new Map(
    present.filter((path) => files.has(path)).map((path) => [networkOfName(path), path]),
  );
  const paths = choosePaths(request, weirPaths, present.length === 0);
  const placements = [...paths].map(([network, path]): Placement => {
    const from = weirPaths.get(network);
    return { network, path, ...(from !== undefined && from !== path && { from }) };
  });
  const foreign = present.filter((path) => !files.has(path));
  for (const placement of placements) requireFree(placement, foreign);
  const staying = present.filter((path) => !placements.some(({ from }) => from === path));
  const wanted = isDefault ? paths.get(networks[0] ?? '') : present[0];
  requireDefault(wanted, [...staying, ...paths.values()], isDefault);
  return placements;
}

/** Returns the future path of each network's file. `weirPaths` has the current paths of weir's files, by network. */
function choosePaths(
  { folder, networks, isDefault }: Request,
  weirPaths: ReadonlyMap<string, string>,
  isFolderEmpty: boolean,
): Map<string, string> {
  const pathOf = (network: string, rank: keyof typeof PREFIXES): string =>
    join(folder, `${PREFIXES[rank]}weir-${network}.conflist`);
  // A network that an earlier `--default` has chosen loses its prefix.
  const former = [...weirPaths].filter(([network, path]) => isDefault && path === pathOf(network, 'chosen'));
  const paths = new Map(former.map(([network]) => [network, pathOf(network, 'other')]));
  for (const [index, network] of networks.entries()) {
    const fresh = pathOf(network, index === 0 && isFolderEmpty ? 'first' : 'other');
    const path = paths.get(network) ?? weirPaths.get(network) ?? fresh;
    paths.set(network, isDefault && index === 0 ? pathOf(network, 'chosen') : path);
  }
  return paths;
}

/** Returns the network in the name of one of weir's files: `shop` for `90-weir-shop.conflist`. */
export function networkOfName(path: string): string {
  return basename(path, '.conflist').replace(/^(\d\d-)?weir-/, '');
}

/**
 * @error CNI_FILE_CONFLICT `weir cni install` has changed nothing, because of a file that the message names. Either
 * weir would overwrite a file that it has not written, or such a file already defines the network. Or the order of the
 * files is wrong: runtimes take the first file by name as the default network, and weir changes the default only with
 * `--default`. Remove or rename the file.
 */
function requireFree({ network, path }: Placement, foreign: readonly string[]): void {
  const other = foreign.find((each) => each === path || networkIn(each) === network);
  if (other !== undefined)
    throw new UserError(
      'CNI_FILE_CONFLICT',
      `network ${network}: ${other} exists, and weir has not written it`,
      {
        hint: 'remove that file, or leave out this network',
      },
    );
}

/**
 * Throws unless `wanted` sorts first among the future files, `after`. `isChosen` is set if the user has passed
 * `--default`.
 */
function requireDefault(wanted: string | undefined, after: string[], isChosen: boolean): void {
  const [first] = after.toSorted();
  if (wanted === undefined || first === wanted) return;
  const [message, hint] = isChosen
    ? [`${first} would stay the default network`, 'give that file a name that sorts later']
    : [
        `${first} would replace ${wanted} as the default network`,
        'add --default, or put 10- before the name of that file',
      ];
  throw new UserError('CNI_FILE_CONFLICT', message, { hint });
}
