/**
 * The passwords of the page, one for each role, and the logins that were made with them. A login is a random token in the
 * browser's cookie, of which the agent keeps only a hash. Each change is stored before it takes effect.
 */
import { createHash, randomBytes } from 'node:crypto';
import {
  type api,
  type Clock,
  KeyedLock,
  Listeners,
  monotonicClock,
  systemClock,
  UserError,
} from '../../base/core/index.ts';
import { Attempts } from './attempts.ts';
import { type LoginState, NO_LOGINS, readLoginFile, ROLES, writeLoginFile } from './login-file.ts';
import {
  type Cost,
  COST,
  hashPassword,
  matchesPassword,
  type PasswordHash,
  refusedPassword,
  requireUsablePassword,
} from './password.ts';

/** @limit web page | time for which a login is valid | The page asks for the password again. */
const LOGIN_MS = 30 * 86_400_000;
/** @limit web page | logins with one password | The oldest one ends. */
const MAX_LOGINS = 50;

export interface LoginsOptions {
  file: string;
  /** The wall time, by which logins expire. */
  clock?: Clock;
  cost?: Cost;
}

function hashToken(token: string): string {
  return createHash('sha256').update(token).digest('hex');
}

/**
 * @error LOGIN_REQUIRED The [web page](../guides/page.md) has got a wrong password, or a request without a valid login.
 * A login ends when it expires, when its password changes, and with `weir ui logout`. Log in again.
 */
export function loginRequired(problem: string): UserError {
  return new UserError('LOGIN_REQUIRED', problem);
}

export class Logins {
  /** Called after each change of the passwords or logins. */
  readonly onChange = new Listeners();
  readonly #options: Required<LoginsOptions>;
  readonly #attempts = new Attempts(monotonicClock);
  readonly #locks = new KeyedLock();
  #state = NO_LOGINS;
  #isDamaged = false;

  constructor(options: LoginsOptions) {
    this.#options = { clock: systemClock, cost: COST, ...options };
  }

  get hasPassword(): boolean {
    return ROLES.some((role) => this.#state.passwords[role] !== undefined);
  }

  /** Whether the file could not be read. There is no password then, until one is set. */
  get isDamaged(): boolean {
    return this.#isDamaged;
  }

  async load(): Promise<void> {
    const state = await readLoginFile(this.#options.file);
    [this.#state, this.#isDamaged] = [state ?? NO_LOGINS, state === undefined];
  }

  list(): api.PageLogin[] {
    return this.#valid().map(({ login }) => login);
  }

  /** Returns the login of a token, or undefined if it has none or has expired. */
  find(token: string): api.PageLogin | undefined {
    const hash = hashToken(token);
    return this.#valid().find(({ tokenHash }) => tokenHash === hash)?.login;
  }

  /** Sets a role's password, or removes it if it is undefined. Resolves to the logins that this has ended. */
  async setPassword(role: api.PageRole, password: string | undefined): Promise<api.PageLogin[]> {
    using _ = await this.#locks.hold('state');
    const hash = password === undefined ? undefined : await this.#hashNew(role, password);
    const ended = await this.#endWhere((login) => login.role === role, {
      ...this.#state.passwords,
      [role]: hash,
    });
    this.#attempts.clear();
    return ended;
  }

  /** Makes a login with the role of the password. Throws UserError LOGIN_REQUIRED or LOGIN_LIMITED. */
  async logIn(password: string, client: string): Promise<api.PageSession> {
    const takeBack = this.#attempts.begin(
      client,
      this.list().map((login) => login.client),
    );
    const { passwords } = this.#state;
    const role = await this.#findRole(password, passwords);
    using _ = await this.#locks.hold('state');
    // The password may have been replaced while it was checked.
    if (role === undefined || passwords[role] !== this.#state.passwords[role])
      throw loginRequired('wrong password');
    takeBack();
    const now = this.#options.clock.now();
    const [created, expires] = [new Date(now).toISOString(), new Date(now + LOGIN_MS).toISOString()];
    const login = { id: randomBytes(4).toString('hex'), role, client, created, expires };
    const token = randomBytes(32).toString('base64url');
    const all = [...this.#valid(), { tokenHash: hashToken(token), login }];
    const oldest = all.filter((each) => each.login.role === role).at(-MAX_LOGINS - 1);
    await this.#save({ ...this.#state, logins: all.filter((each) => each !== oldest) });
    return { login, token };
  }

  /** Ends the login with this ID, or all without one. Resolves to those that have ended. */
  async end(id?: string): Promise<api.PageLogin[]> {
    using _ = await this.#locks.hold('state');
    return await this.#endWhere((login) => id === undefined || login.id === id, this.#state.passwords);
  }

  #valid(): LoginState['logins'] {
    const now = this.#options.clock.now();
    return this.#state.logins.filter(({ login }) => Date.parse(login.expires) > now);
  }

  async #hashNew(role: api.PageRole, password: string): Promise<PasswordHash> {
    requireUsablePassword(password);
    // The password alone selects the role.
    if (await matchesPassword(password, this.#state.passwords[role === 'admin' ? 'viewer' : 'admin']))
      throw refusedPassword('and the read-only password must differ');
    return hashPassword(password, this.#options.cost);
  }

  /** Checks one password at a time, so that many attempts take neither much memory nor all threads for file access. */
  async #findRole(password: string, passwords: LoginState['passwords']): Promise<api.PageRole | undefined> {
    using _ = await this.#locks.hold('scrypt');
    for (const role of ROLES) if (await matchesPassword(password, passwords[role])) return role;
    return undefined;
  }

  async #endWhere(
    ends: (login: api.PageLogin) => boolean,
    passwords: LoginState['passwords'],
  ): Promise<api.PageLogin[]> {
    const valid = this.#valid();
    await this.#save({ passwords, logins: valid.filter(({ login }) => !ends(login)) });
    return valid.map(({ login }) => login).filter(ends);
  }

  async #save(state: LoginState): Promise<void> {
    await writeLoginFile(this.#options.file, state);
    [this.#state, this.#isDamaged] = [state, false];
    this.onChange.emit();
  }
}
