/**
 * The agent's side of `weir cni install`, which makes weir's networks usable for containerd, Nomad, Kubernetes and
 * Podman. These runtimes look for a plugin program and its configuration in fixed folders. So this file copies the
 * "relay" there: the small program that they run as the plugin, and that passes each call to the agent (../relay.c). It
 * also writes a CNI configuration for each network, and Podman's start hook. After an upgrade of weir, it replaces the
 * installed copies of the relay.
 */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type api, badRequest, HostError, KeyedLock, UserError } from '../../../base/core/index.ts';
import { START_HOOK } from '../podman/start-hook.ts';
import { RELAY_MARK, RELAY_RUN_DIR } from '../relay-program.ts';
import {
  cniConfiguration,
  configurationsIn,
  networkIn,
  networkOfName,
  placeConfigurations,
  type Placement,
} from './configurations.ts';
import { InstalledFiles } from './installed-files.ts';

const NAME = 'weir';
const BIN_DIR = '/opt/cni/bin';
/** Further plugin folders. nerdctl and the containerd of distributions prefer them if they exist. */
const OTHER_BIN_DIRS = ['/usr/local/libexec/cni', '/usr/local/lib/cni', '/usr/libexec/cni', '/usr/lib/cni'];
const CONF_DIR = '/etc/cni/net.d';
const NETAVARK_DIR = '/usr/local/libexec/netavark';
const PACKAGED_NETAVARK = '/usr/libexec/netavark/weir';
/** A folder that exists if Podman is installed. Podman reads its hooks from below it. */
const OF_PODMAN = '/usr/share/containers';
const HOOK_FILE = `${OF_PODMAN}/oci/hooks.d/weir.json`;
/** The default version of configurations: the latest that containerd 1.x accepts. */
const CNI_VERSION = '1.0.0';

export interface InstallerOptions {
  /** The path of the relay. */
  program: string;
  stateDir: string;
  runDir: string;
  isManagedPlugin: boolean;
  hasNetwork: (name: string) => boolean;
}

export class Installer {
  readonly #options: InstallerOptions;
  readonly #changes = new KeyedLock();

  constructor(options: InstallerOptions) {
    this.#options = options;
  }

  /**
   * Installs the files of `weir cni install`; with `hasNetavark: false`, none for Podman. Idempotent. Rejects with
   * UserError before it changes anything, or with HostError CNI_FILE_UNWRITABLE.
   */
  install(request: api.CniInstallRequest, { hasNetavark = true } = {}): Promise<api.CniInstallation> {
    return this.#change(async (files) => {
      const { cniVersion = CNI_VERSION, default: isDefault = false } = request;
      const [networks, folder] = [[...new Set(request.networks)], resolve(request.confDir ?? CONF_DIR)];
      this.#requirePossible(networks);
      const programs = this.#programPaths(request, hasNetavark);
      for (const path of programs) requireRelay(path);
      await adoptConfigurations(folder, networks, files);
      const placements = placeConfigurations({ folder, networks, isDefault }, files);
      const result: api.CniFile[] = [];
      for (const path of programs) result.push(await this.#copy(path, files));
      if (programs.includes(join(NETAVARK_DIR, NAME)) && existsSync(OF_PODMAN))
        result.push(await addHook(files));
      for (const placement of placements) {
        const text = networks.includes(placement.network)
          ? cniConfiguration(placement.network, cniVersion)
          : undefined;
        result.push(await configure(placement, text, files));
      }
      const [path] = configurationsIn(folder);
      return {
        files: result,
        ...(path !== undefined && { default: { path, network: networkIn(path) ?? '' } }),
      };
    });
  }

  /**
   * Removes a network's configurations, and resolves to one line for each. The relay stays: runtimes still call it for
   * removals.
   */
  removeConfigurations(network: string): Promise<string[]> {
    return this.#change(async (files) => {
      const lines: string[] = [];
      for (const path of files.paths())
        if (path.endsWith('.conflist') && networkOfName(path) === network)
          lines.push(await files.remove(path));
      return lines;
    });
  }

  /** Returns the first configuration of a folder, and whether weir has written it for `network`. */
  defaultIn(folder: string, network: string): { path: string; isOfWeir: boolean } | undefined {
    const [path] = configurationsIn(folder);
    if (path === undefined) return undefined;
    return {
      path,
      isOfWeir: new InstalledFiles(this.#options.stateDir).has(path) && networkIn(path) === network,
    };
  }

  /** Replaces installed relays of another version of weir. Rejects if they could not reach this agent. */
  refresh(): Promise<void> {
    return this.#change(async (files) => {
      const programs = files.paths().filter((path) => basename(path) === NAME && isRelay(path));
      if (programs.length > 0) this.#requirePossible([]);
      for (const path of programs) await this.#copy(path, files);
    });
  }

  /**
   * @error CNI_FILE_UNWRITABLE `weir cni install` cannot write a file, for example because `/usr` is read-only. Choose
   * other folders with `--bin-dir`, `--netavark-dir` and `--conf-dir`, and configure the container runtime to read
   * those folders.
   */
  #change<T>(work: (files: InstalledFiles) => Promise<T>): Promise<T> {
    return this.#changes.run('', async () => {
      try {
        return await work(new InstalledFiles(this.#options.stateDir));
      } catch (error) {
        if (!(error instanceof Error && 'syscall' in error)) throw error;
        throw new HostError('CNI_FILE_UNWRITABLE', `install the CNI plugin: ${error.message}`, {
          hint: 'choose other folders with --bin-dir, --netavark-dir and --conf-dir',
        });
      }
    });
  }

  /**
   * @error CNI_NOT_INSTALLABLE This agent cannot serve CNI runtimes, Podman or Kubernetes. Either it runs as Docker's
   * [managed plugin](plugin.md), which serves only Docker: install weir's package instead. Or its setting `run-dir` is
   * not the default, `/run/weir`, where the CNI plugin looks for the agent.
   */
  #requirePossible(networks: readonly string[]): void {
    const { isManagedPlugin, runDir, hasNetwork } = this.#options;
    if (isManagedPlugin)
      throw new UserError('CNI_NOT_INSTALLABLE', 'the managed plugin serves only Docker', {
        hint: 'install the package of weir for other runtimes',
      });
    if (![RELAY_RUN_DIR, `/var${RELAY_RUN_DIR}`].includes(resolve(runDir)))
      throw new UserError(
        'CNI_NOT_INSTALLABLE',
        `the CNI plugin cannot find an agent with the run-dir ${runDir}`,
        {
          hint: `start the agent with the default, ${RELAY_RUN_DIR}`,
        },
      );
    const missing = networks.find((name) => !hasNetwork(name));
    if (missing !== undefined)
      throw new UserError('NETWORK_NOT_FOUND', `weir has no network ${JSON.stringify(missing)}`, {
        hint: `create it with: weir network create ${missing}`,
      });
  }

  /** Returns the paths at which the relay is installed. Podman needs no copy if weir's package has given it one. */
  #programPaths({ binDir, netavarkDir }: api.CniInstallRequest, hasNetavark: boolean): string[] {
    const isPackaged =
      existsSync(PACKAGED_NETAVARK) &&
      realpathSync(PACKAGED_NETAVARK) === realpathSync(this.#options.program);
    const folders = [
      ...(binDir === undefined ? [BIN_DIR, ...OTHER_BIN_DIRS.filter((path) => existsSync(path))] : [binDir]),
      ...(!hasNetavark || (netavarkDir === undefined && isPackaged) ? [] : [netavarkDir ?? NETAVARK_DIR]),
    ];
    return [...new Set(folders.map((folder) => join(folder, NAME)))];
  }

  /** Installs a copy of the relay. Unlike a link, it still handles removals after the package has been removed. */
  async #copy(path: string, files: InstalledFiles): Promise<api.CniFile> {
    const isChanged = await files.write(path, readFileSync(this.#options.program), 0o755);
    return { path, change: isChanged ? 'written' : 'none' };
  }
}

/** Moves a file to its path and writes `text`, unless the user has edited it. Without `text`, only moves the file. */
async function configure(
  { path, from }: Omit<Placement, 'network'>,
  text: string | undefined,
  files: InstalledFiles,
): Promise<api.CniFile> {
  if (from !== undefined) await files.rename(from, path);
  const file = { path, ...(from !== undefined && { from }) };
  if (text === undefined) return { ...file, change: 'none' };
  if (existsSync(path) && files.isEdited(path)) return { ...file, change: 'kept' };
  return { ...file, change: (await files.write(path, text, 0o644)) ? 'written' : 'none' };
}

/** Installs Podman's OCI hook. The package has the same file, packaging/podman-hook.json, with the path of its own relay. */
async function addHook(files: InstalledFiles): Promise<api.CniFile> {
  const hook = { path: join(NETAVARK_DIR, NAME), args: [NAME, START_HOOK] };
  const text = JSON.stringify({ version: '1.0.0', hook, when: { always: true }, stages: ['createRuntime'] });
  return configure({ path: HOOK_FILE }, `${text}\n`, files);
}

/**
 * Records files as weir's again if they have exactly the text that weir would write, as after the loss of the state
 * folder.
 */
async function adoptConfigurations(
  folder: string,
  networks: readonly string[],
  files: InstalledFiles,
): Promise<void> {
  for (const path of configurationsIn(folder)) {
    const network = networkOfName(path);
    if (files.has(path) || !networks.includes(network) || !path.endsWith(`weir-${network}.conflist`))
      continue;
    const text = readFileSync(path, 'utf8');
    const [, version = ''] = /"cniVersion": "([^"]*)"/.exec(text) ?? [];
    if (text === cniConfiguration(network, version)) await files.write(path, text, 0o644);
  }
}

function isRelay(path: string): boolean {
  return statSync(path).isFile() && readFileSync(path).includes(RELAY_MARK);
}

function requireRelay(path: string): void {
  if (existsSync(path) && !isRelay(path))
    throw new UserError('CNI_FILE_CONFLICT', `${path} exists, and is not the CNI plugin of weir`, {
      hint: 'remove it, or choose another folder',
    });
}

/** Throws UserError REQUEST_INVALID unless these fields of a request are absolute paths or missing. */
export function requireAbsolutePaths<Key extends string>(
  request: Partial<Record<Key, string>>,
  keys: readonly Key[],
): void {
  const wrong = keys.find((key) => !/^\/[^\p{Cc}\u2028\u2029]*$/u.test(request[key] ?? '/'));
  if (wrong !== undefined) throw badRequest(`$.${wrong} must be an absolute path without control characters`);
}
