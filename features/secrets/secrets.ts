import { describeError, HostError, KeyedLock, Listeners, UserError } from '../../base/core/index.ts';
import { isSecretName } from '../../policy/index.ts';
import { readSecrets, removeSecret, secretFile, writeSecret } from './secret-files.ts';
import { invalidSecret, NAME_HINT, type Secret, type SecretName, type StoredSecret } from './secret.ts';

/** The secrets of this host. */
export class Secrets {
  /** Called after a secret was set or deleted. `set` and `delete` wait for the promises that the listeners return. */
  readonly onChanged = new Listeners<[name: string], void | Promise<void>>();
  readonly #folder: string;
  readonly #secrets = new Map<string, StoredSecret>();
  readonly #changes = new KeyedLock();
  #damaged = new Map<string, string>();
  #folderProblem: string | undefined;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Never rejects: a secret whose file cannot be read is missing, and one of `problems`. */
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

  /** Returns the secret `NAMESPACE/NAME`, or else the secret `NAME`. The object is replaced when the secret changes. */
  get({ namespace, name }: SecretName): Secret | undefined {
    const full = `${namespace}/${name}`;
    const isQualified = namespace !== undefined && (this.#secrets.has(full) || this.#damaged.has(full));
    return this.#secrets.get(isQualified ? full : name);
  }

  /** Throws UserError SECRET_NOT_FOUND or SECRET_DAMAGED. */
  require(name: string): Secret {
    this.#requireIntact(name);
    const secret = this.#secrets.get(name);
    if (secret !== undefined) return secret;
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

  /** Gives a secret of `list` a new value. Does nothing if it was set or deleted in the meantime. */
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

function notFound(name: string, hint: string): UserError {
  return new UserError('SECRET_NOT_FOUND', `no secret ${name} on this host`, { hint });
}

function failed(action: string): (cause: unknown) => never {
  return (cause) => {
    throw new HostError('STORE_WRITE', `cannot ${action}`, { cause });
  };
}
