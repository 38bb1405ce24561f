/**
 * Stores the secrets of `weir secret set`: API keys that weir's proxy adds to containers' requests, and certificates
 * for TLS. Each is a JSON file in a folder that only root can read, and is also kept in memory. The files are validated
 * when the agent starts. One that cannot be read or is invalid is "damaged": its secret is unavailable, and is not
 * overwritten until a user deletes it.
 */
import { existsSync } from 'node:fs';
import { chmod, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import {
  changedFileLine,
  type Comparison,
  describeError,
  HostError,
  KeyedLock,
  Listeners,
  syncFolder,
  UserError,
  writeDurably,
} from '../../base/core/index.ts';
import { isSecretName, isSecretReference, secretTarget, splitSecretReference } from '../../policy/index.ts';
import { isPathPattern } from './path.ts';
import { parseCertificates, parseKeyPair } from './pem.ts';
import { parseRenewal } from './renewal-spec.ts';
import { limitedSecret } from './repository-limit.ts';
import { invalidSecret, NAME_HINT, type Secret, type SecretName, type StoredSecret } from './secret.ts';

/** The format of a secret's file. Format 2 has added ports, paths and commands, and 3 recipes, `--basic` and `--query`. */
const FORMAT = 3;
const SUFFIX = '.json';

/** The secrets of this host. */
export class Secrets {
  /** Called after a secret was set or deleted. `set` and `delete` wait for the promises that the listeners return. */
  readonly onChanged = new Listeners<[name: string], void | Promise<void>>();
  readonly #folder: string;
  readonly #secrets = new Map<string, StoredSecret>();
  readonly #changes = new KeyedLock();
  /** The reason why a file cannot be read, by the name of its secret. */
  #damaged = new Map<string, string>();
  #folderProblem: string | undefined;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Reads all secrets, and never rejects. A secret whose file cannot be read is left out, and is listed in `problems`. */
  static async open(folder: string): Promise<Secrets> {
    const secrets = new Secrets(folder);
    try {
      const content = await readSecrets(folder);
      for (const secret of content.secrets) secrets.#secrets.set(secret.name, secret);
      secrets.#damaged = content.damaged;
    } catch (error) {
      secrets.#folderProblem = `cannot read the secrets: ${describeError(error)}`;
    }
    return secrets;
  }

  /**
   * Returns the secret `NAMESPACE/NAME`, or else the secret `NAME`. The object is replaced when the secret changes. The
   * name may have a limit, as in `github:acme/shop`.
   */
  get({ namespace, name }: SecretName): Secret | undefined {
    const [stored, repositories] = splitSecretReference(name);
    if (repositories !== undefined) {
      const whole = isSecretReference(name) ? this.#secrets.get(stored) : undefined;
      return whole && limitedSecret(whole, repositories);
    }
    const full = `${namespace}/${name}`;
    // A damaged `NAMESPACE/NAME` must not fall back to another secret.
    const isQualified = namespace !== undefined && (this.#secrets.has(full) || this.#damaged.has(full));
    return this.#secrets.get(isQualified ? full : name);
  }

  /** Returns the secret with this name. Throws UserError SECRET_NOT_FOUND or SECRET_DAMAGED. */
  require(reference: string): Secret {
    const [name] = splitSecretReference(reference);
    this.#requireIntact(name);
    const secret = this.get({ name: reference });
    if (secret !== undefined) return secret;
    if (this.#secrets.has(name))
      throw new UserError('SECRET_UNUSABLE', `the repositories after the secret ${name} are not valid`, {
        hint: `write ${name}:OWNER/REPOSITORY, with * for any name and | between repositories`,
      });
    throw notFound(name, `set it here with weir secret set ${name}`);
  }

  /** Returns the secret that `set` would change. Throws as `set` does for a name that it refuses. */
  changeable(name: string): Secret | undefined {
    this.#requireIntact(checkedName(name));
    return this.#secrets.get(name);
  }

  /** Returns all secrets, sorted by name. */
  list(): StoredSecret[] {
    return [...this.#secrets.values()].sort((a, b) => a.name.localeCompare(b.name));
  }

  /** One line for each file that cannot be read. */
  get problems(): string[] {
    if (this.#folderProblem !== undefined) return [this.#folderProblem];
    return [...this.#damaged.keys()].map((name) => describeError(this.#damage(name)));
  }

  /**
   * Stores what `change` makes of the present secret, and resolves when the listeners have it. Throws UserError
   * SECRET_DAMAGED instead of overwriting a file that cannot be read.
   */
  set(name: string, change: (present: Secret | undefined) => Secret): Promise<StoredSecret> {
    return this.#changes.run('', async () => this.#store({ ...change(this.changeable(name)), name }));
  }

  /** Stores a new value for a secret that `list` has returned. Does nothing if it was set or deleted in the meantime. */
  renew(former: Secret, value: string): Promise<void> {
    return this.#changes.run('', async () => {
      if (this.#secrets.get(former.name) === former) await this.#store({ ...former, value });
    });
  }

  /** Deletes a secret, also a damaged one. Throws UserError SECRET_NOT_FOUND. */
  delete(name: string): Promise<void> {
    return this.#changes.run('', async () => {
      if (!this.#secrets.has(name) && !this.#damaged.has(name))
        throw notFound(checkedName(name), 'weir secret list shows its secrets');
      await removeSecret(this.#folder, name).catch(failed(`delete secret ${name}`));
      this.#secrets.delete(name);
      this.#damaged.delete(name);
      await this.#announce(name);
    });
  }

  /** Returns a comparison that writes deleted files again. A changed file stays, because it may have a newer value. */
  compareFiles(): Comparison {
    const fileOf = ({ name }: Secret): string => secretFile(this.#folder, name);
    const missing = (): StoredSecret[] => this.list().filter((secret) => !existsSync(fileOf(secret)));
    const writeMissing = async (): Promise<void> => {
      for (const secret of missing()) await writeSecret(this.#folder, secret);
    };
    return {
      name: 'the files of secrets',
      differences: () => missing().map(fileOf).map(changedFileLine),
      repair: () => this.#changes.run('', writeMissing),
    };
  }

  async #store(content: Secret): Promise<StoredSecret> {
    const secret = { ...content, setAt: new Date().toISOString() };
    await writeSecret(this.#folder, secret).catch(failed(`store secret ${secret.name}`));
    this.#secrets.set(secret.name, secret);
    await this.#announce(secret.name);
    return secret;
  }

  async #announce(name: string): Promise<void> {
    await Promise.all(this.onChanged.emit(name).map((result) => Promise.resolve(result)));
  }

  #requireIntact(name: string): void {
    if (this.#folderProblem !== undefined || this.#damaged.has(name)) throw this.#damage(name);
  }

  /**
   * @error SECRET_DAMAGED The agent cannot read the file in which a secret is stored, so the secret is not available.
   * `weir secret set` does not overwrite such a file. Repair the file and restart the agent, or run
   * `weir secret delete NAME` and set the secret again.
   */
  #damage(name: string): UserError {
    if (this.#folderProblem !== undefined)
      return new UserError('SECRET_DAMAGED', this.#folderProblem, {
        hint: 'repair the folder and restart the agent',
      });
    const reason = `cannot read ${secretFile(this.#folder, name)}: ${this.#damaged.get(name)}`;
    return new UserError('SECRET_DAMAGED', reason, {
      hint: `repair it and restart the agent, or run weir secret delete ${name} and set it again`,
    });
  }
}

function checkedName(name: string): string {
  if (isSecretName(name)) return name;
  throw invalidSecret('the name of the secret is not valid', NAME_HINT);
}

/**
 * @error SECRET_NOT_FOUND This host has no secret of that name. The hosts of a cluster do not share secrets, so run
 * `weir secret set` on each host that needs it. `weir secret list` shows the secrets of this host.
 */
function notFound(name: string, hint: string): UserError {
  return new UserError('SECRET_NOT_FOUND', `no secret ${name} on this host`, { hint });
}

function failed(action: string): (cause: unknown) => never {
  return (cause) => {
    throw new HostError('STORE_WRITE', `cannot ${action}`, { cause });
  };
}

// The folder with one file for each secret.

export interface FolderContent {
  secrets: StoredSecret[];
  /** Why a file cannot be used, by the name of its secret. */
  damaged: Map<string, string>;
}

/** Returns the path of a secret's file. The slash of `NAMESPACE/NAME` becomes `+`. */
export function secretFile(folder: string, name: string): string {
  return join(folder, name.replace('/', '+') + SUFFIX);
}

/** Reads all files, and removes those that an interrupted write has left. Rejects only if the folder is unreadable. */
export async function readSecrets(folder: string): Promise<FolderContent> {
  const content: FolderContent = { secrets: [], damaged: new Map() };
  const files = await readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  for (const file of files) {
    if (/\.json\.\d+-\d+\.tmp$/.test(file)) await rm(join(folder, file), { force: true }).catch(() => {});
    if (!file.endsWith(SUFFIX)) continue;
    const name = file.slice(0, -SUFFIX.length).replace('+', '/');
    try {
      content.secrets.push({ ...parseSecret(await readFile(join(folder, file), 'utf8')), name });
    } catch (error) {
      content.damaged.set(name, (error as Error).message);
    }
  }
  return content;
}

export async function writeSecret(folder: string, { name, ...secret }: StoredSecret): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await chmod(folder, 0o700);
  await syncFolder(dirname(folder));
  await writeDurably(secretFile(folder, name), `${JSON.stringify({ format: FORMAT, secret })}\n`);
}

export async function removeSecret(folder: string, name: string): Promise<void> {
  await rm(secretFile(folder, name), { force: true });
  await syncFolder(folder);
}

function parseSecret(text: string): StoredSecret {
  let file: { format?: unknown; secret?: StoredSecret } | null;
  try {
    file = JSON.parse(text) as typeof file;
  } catch {
    throw new Error('it is not valid JSON'); // The parser's own message is dropped, because it quotes the text.
  }
  if (typeof file?.format === 'number' && file.format > FORMAT)
    throw new Error('a newer version of weir has written it');
  if (![1, 2, FORMAT].includes(file?.format as number) || !hasShape(file?.secret))
    throw new Error('it contains no secret');
  checkContent(file.secret);
  checkOptions(file.secret);
  checkRecipe(file.secret);
  return file.secret;
}

/** Throws if the part from a recipe is not valid. Each binding is checked as if it were a secret of its own. */
function checkRecipe({ setAt, bindings = [], variables = [] }: StoredSecret): void {
  const isList =
    Array.isArray(bindings) &&
    Array.isArray(variables) &&
    variables.every((each) => typeof each === 'string');
  if (!isList) throw new Error('its recipe is not valid');
  for (const binding of bindings) {
    const part = { name: '', value: '', setAt, ...binding };
    if (!binding?.names || !binding.header || !hasShape(part)) throw new Error('its recipe is not valid');
    checkContent(part);
    checkOptions(part);
  }
}

/**
 * Throws if a stored secret is not valid. Its file may have been changed by hand, and its texts go into requests and
 * into the configuration of the proxy.
 */
function checkContent({ value = '', header, certificate, key, authority }: StoredSecret): void {
  if (
    /[^ -~]/.test([value, header?.name, header?.template].join('')) ||
    /^\?.*[^\w.-]/.test(header?.name ?? '')
  )
    throw new Error('its value or header is not valid');
  if (certificate !== undefined) parseKeyPair(certificate, key ?? '');
  if (authority !== undefined) parseCertificates(authority, '--ca');
}

function checkOptions({ names = [], renewal }: StoredSecret): void {
  for (const { port, path = '/' } of names.map(secretTarget))
    if (port < 1 || port > 65_535 || !isPathPattern(path))
      throw new Error('one of its ports or paths is not valid');
  if (renewal !== undefined && (typeof renewal?.command !== 'string' || !parseRenewal(renewal)))
    throw new Error('its command is not valid');
}

function hasShape(secret: StoredSecret | undefined): secret is StoredSecret {
  if (typeof secret?.setAt !== 'string') return false;
  const { value, certificate, key, authority, names = [], header = { name: '', template: '' } } = secret;
  const content = [value, certificate, key, authority].filter((text) => text !== undefined);
  if (content.length === 0 || !Array.isArray(names)) return false;
  return [...content, ...names, header?.name, header?.template].every((text) => typeof text === 'string');
}
