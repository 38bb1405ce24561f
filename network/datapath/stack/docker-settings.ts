/**
 * Reads the network settings of dockerd, such as `iptables` and `default-address-pools`, so that weir's networks can
 * behave as Docker's bridges would on this host. Docker's API reports few of them, so they are read from dockerd's
 * command line and its configuration file. A setting is in only one of the two places, because dockerd refuses to start
 * if it is in both.
 */
import { readFileSync } from 'node:fs';
import { type Family, isObject, readHostFile } from '../../../base/core/index.ts';
import { hostProc, processesNamed } from '../../../base/kernel/index.ts';

const CONFIG_FILE = '/etc/docker/daemon.json';
const FIREWALLS = [
  [4, 'iptables'],
  [6, 'ip6tables'],
] as const;

export interface DockerdSettings {
  /** The address families for which dockerd writes no firewall rules. Those of an earlier run may still exist. */
  withoutRules: readonly Family[];
  /** The options of `default-network-opts`, by driver. */
  networkOptions: ReadonlyMap<string, Record<string, string>>;
  /** The ranges of `default-address-pools`, each with the prefix length of its networks. */
  addressPools: readonly { base: string; size: number }[];
  /** Without docker-proxy, IPv6 clients do not reach the ports of a container that has only IPv4. */
  hasUserlandProxy: boolean;
  /** The names of the settings that let other machines reach the own addresses of containers on all bridges. */
  directRouting: readonly string[];
  /** The values of `exec-root` and `userland-proxy-path`, if they are set. */
  execRoot?: string;
  proxyPath?: string;
  /** The path of the configuration file, if it is not valid JSON. The other fields then have only the flags. */
  invalidFile?: string;
}

/** Returns the values of `--name value` and `--name=value`. */
function flagValues(words: readonly string[], name: string): string[] {
  return words.flatMap((word, at) => {
    if (word === `--${name}`) return words[at + 1] ?? '';
    return word.startsWith(`--${name}=`) ? word.slice(name.length + 3) : [];
  });
}

/** Returns the value of a boolean flag, which takes its value only after `=`. */
function booleanFlag(words: readonly string[], name: string): boolean | undefined {
  const last = words.findLast((word) => word === `--${name}` || word.startsWith(`--${name}=`));
  return last === undefined ? undefined : !/=(0|f|false)$/i.test(last);
}

/** Returns undefined unless the text is empty or a JSON object. */
function parseConfig(text: string): Record<string, unknown> | undefined {
  try {
    const content: unknown = JSON.parse(text.trim() || '{}');
    return isObject(content) ? content : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Merges `default-network-opts` from the file and the flags. A flag has the form
 * `bridge=com.docker.network.driver.mtu=1400`.
 */
function networkOptions(flags: readonly string[], inFile: unknown): DockerdSettings['networkOptions'] {
  const byDriver = new Map<string, Record<string, string>>();
  const add = (driver: string, name: string, value: unknown): unknown =>
    byDriver.set(driver, { ...byDriver.get(driver), [name]: String(value) });
  for (const [driver, options] of Object.entries(isObject(inFile) ? inFile : {}))
    for (const [name, value] of Object.entries(isObject(options) ? options : {})) add(driver, name, value);
  for (const flag of flags) {
    const [driver = '', name = '', ...value] = flag.split('=');
    add(driver, name, value.join('='));
  }
  return byDriver;
}

/**
 * Returns the address pools from the flags and the file. A flag has the form `base=10.40.0.0/16,size=24`. dockerd
 * ignores the case of the keys in both.
 */
function addressPools(flags: readonly string[], inFile: unknown): DockerdSettings['addressPools'] {
  const ofFlags = flags.map((flag) => flag.split(',').map((field) => field.split('=')));
  const ofFile = (Array.isArray(inFile) ? inFile : []).filter(isObject).map((pool) => Object.entries(pool));
  return [...ofFlags, ...ofFile].map((fields) => {
    const pool = new Map(fields.map(([key = '', value]) => [key.toLowerCase(), value]));
    return { base: String(pool.get('base')), size: Number(pool.get('size') ?? 0) };
  });
}

/**
 * Parses dockerd's settings. `words` is its command line. `read` returns a file as dockerd sees it, or '' if it is
 * missing.
 */
export function parseDockerdSettings(
  words: readonly string[],
  read: (path: string) => string,
): DockerdSettings {
  const path = flagValues(words, 'config-file').at(-1) ?? CONFIG_FILE;
  const parsed = parseConfig(read(path));
  const file = parsed ?? {};
  const valueOf = (name: string): unknown => booleanFlag(words, name) ?? file[name];
  const hasMark = Boolean(flagValues(words, 'bridge-accept-fwmark')[0] ?? file['bridge-accept-fwmark']);
  const [execRoot, proxyPath] = ['exec-root', 'userland-proxy-path'].map(
    (name) => flagValues(words, name).at(-1) ?? file[name],
  );
  return {
    ...(typeof execRoot === 'string' && { execRoot }),
    ...(typeof proxyPath === 'string' && { proxyPath }),
    withoutRules: FIREWALLS.flatMap(([family, name]) => (valueOf(name) === false ? family : [])),
    networkOptions: networkOptions(flagValues(words, 'default-network-opt'), file['default-network-opts']),
    addressPools: addressPools(flagValues(words, 'default-address-pool'), file['default-address-pools']),
    hasUserlandProxy: valueOf('userland-proxy') !== false,
    directRouting: [
      ...(valueOf('allow-direct-routing') === true ? ['allow-direct-routing'] : []),
      ...(hasMark ? ['bridge-accept-fwmark'] : []),
    ],
    ...(parsed === undefined && { invalidFile: path }),
  };
}

/** Reads a configuration file. Like dockerd, it accepts UTF-8, and UTF-16 with a byte order mark. */
function readConfigText(path: string): string {
  try {
    const bytes = readFileSync(path);
    const isLittle = bytes[0] === 0xff && bytes[1] === 0xfe;
    const isBig = bytes[0] === 0xfe && bytes[1] === 0xff;
    return isLittle || isBig ? (isBig ? bytes.swap16() : bytes).toString('utf16le') : bytes.toString();
  } catch {
    return '';
  }
}

/**
 * The settings of the running dockerd. While none runs, the last ones stay, because its containers may still be
 * running.
 */
export class DockerSettings {
  #settings = parseDockerdSettings([], () => '');
  #pid: number | undefined;

  get withoutRules(): readonly Family[] {
    return this.#settings.withoutRules;
  }

  current(): DockerdSettings {
    this.refresh();
    return this.#settings;
  }

  /**
   * Reads the settings again if dockerd has restarted, and returns whether `withoutRules` has changed. Otherwise it is
   * cheap.
   */
  refresh(): boolean {
    const within = (path: string): string => `${hostProc()}/${this.#pid}/${path}`;
    const isSame = this.#pid !== undefined && readHostFile(within('comm')) === 'dockerd\n';
    if (isSame && this.#settings.invalidFile === undefined) return false;
    if (!isSame) [this.#pid] = processesNamed('dockerd');
    if (this.#pid === undefined) return false;
    const before = this.withoutRules.join();
    this.#settings = parseDockerdSettings(readHostFile(within('cmdline')).split('\0'), (path) =>
      readConfigText(within(`${path.startsWith('/') ? 'root' : 'cwd'}/${path}`)),
    );
    return this.withoutRules.join() !== before;
  }
}
