/** This host's certificate authority for ending TLS, and the files with which containers trust it. */
import { join } from 'node:path';
import {
  describeError,
  HostError,
  KeyedLock,
  Listeners,
  removeStaleTemporaries,
} from '../../../base/core/index.ts';
import { systemClock, writeDurably } from '../../../base/core/index.ts';
import type { api, Clock, Log } from '../../../base/core/index.ts';
import { writeMountedFile } from './mounted-file.ts';
import { createRoot, readRoot, formatRoot } from './root.ts';
import type { Root } from './root.ts';
import { SiteCertificates } from './site-certificates.ts';
import { buildTrustFiles } from './trust.ts';
import { HOST_ROOTS, readHostRoots, readUpstreamRoots, requireRoot, filesVersion } from './trusted-roots.ts';

/** In the state folder: the key and the certificates of the authority. */
export const AUTHORITY_FILE = 'authority.pem';
/** In the run folder: the files for containers. */
export const BUNDLE_FOLDER = 'ca';

export interface AuthorityOptions {
  stateDir: string;
  runDir: string;
  upstreamCa: string | undefined;
  log: Log;
  /** Places of the host's roots. Default: those of the usual distributions. */
  hostRoots?: readonly string[];
  clock?: Clock;
}

export class Authority {
  /** Called when `certificateFor` or `roots` have other results than before. `rotate` waits for the listeners. */
  readonly onChanged = new Listeners<[], void | Promise<void>>();
  readonly #options: AuthorityOptions;
  readonly #file: string;
  readonly #lock = new KeyedLock();
  /** By the step that has failed. */
  readonly #problems = new Map<string, string>();
  #current: { root: Root; sites: SiteCertificates; isStored: boolean } | undefined;
  #roots: { host: string; upstream: string; version?: string } = { host: '', upstream: '' };
  /** The files for containers, and what they were made of. */
  #trust: { roots: string; own: string; files: Record<string, string | Buffer> } | undefined;

  private constructor(options: AuthorityOptions) {
    this.#options = options;
    this.#file = join(options.stateDir, AUTHORITY_FILE);
  }

  /**
   * Reads or creates the authority, and writes the bundle. Throws UserError CONFIG_INVALID for a bad `upstreamCa`.
   * `status` reports all other problems.
   */
  static async open(options: AuthorityOptions): Promise<Authority> {
    if (options.upstreamCa !== undefined) readUpstreamRoots(options.upstreamCa);
    const authority = new Authority(options);
    await authority.refresh();
    return authority;
  }

  /** Returns the root certificate as PEM. Throws HostError AUTHORITY_FAILED if its file is damaged. */
  certificate(): string {
    return this.#required().root.certificate;
  }

  /**
   * Resolves to the PEM of a certificate for a DNS name or an address, its chain and its key. The text stays the same
   * until `onChanged`. Rejects like `certificate`.
   */
  async certificateFor(name: string): Promise<string> {
    return this.#required().sites.get(name.toLowerCase());
  }

  /** Makes the next `certificateFor` fast: the first one of an agent loads a library. Never rejects. */
  async prepare(): Promise<void> {
    await this.certificateFor('weir.invalid').catch(() => undefined);
  }

  /** Returns the PEM of the host's roots and of `upstreamCa`, without this authority. */
  roots(): string {
    return this.#roots.host + this.#roots.upstream;
  }

  /** Replaces the root. Throws HostError AUTHORITY_FAILED if the new one cannot be stored; then nothing has changed. */
  rotate(): Promise<void> {
    return this.#lock.run('', async () => {
      const root = await createRoot(this.#current?.root);
      await this.#store(root);
      this.#use(root, true);
      this.#problems.delete('root');
      // The proxy first: clients with either bundle accept the new chain, but only the old bundle fits the old one.
      await this.#notify();
      await this.#attempt('bundle', () => this.#writeBundle());
    });
  }

  /** Follows the host's roots, renews certificates, repairs the bundle, and retries what has failed. Never rejects. */
  refresh(): Promise<void> {
    return this.#lock.run('', async () => {
      const [current, roots] = [this.#current, this.roots()];
      await this.#attempt('root', () => this.#loadRoot());
      await this.#readRoots();
      await this.#attempt('bundle', () => this.#writeBundle());
      const isRenewed = this.#current?.sites.dropOld() === true;
      if (isRenewed || this.#current !== current || this.roots() !== roots) await this.#notify();
    });
  }

  status(): api.Component {
    if (this.#problems.size > 0)
      return { state: 'warning', message: [...this.#problems.values()].join('; ') };
    return { state: 'ok', message: 'certificate authority for rules inside TLS' };
  }

  #required(): { root: Root; sites: SiteCertificates } {
    if (this.#current !== undefined) return this.#current;
    throw new HostError(
      'AUTHORITY_FAILED',
      this.#problems.get('root') ?? 'there is no certificate authority',
    );
  }

  #use(root: Root, isStored: boolean): void {
    this.#current = { root, isStored, sites: new SiteCertificates(root, this.#options.clock ?? systemClock) };
  }

  /** A new root that cannot be stored is used anyway, and stored as soon as possible. */
  async #loadRoot(): Promise<void> {
    if (this.#current === undefined) {
      const stored = readRoot(this.#file);
      this.#use(stored ?? (await createRoot()), stored !== undefined);
    }
    if (this.#current?.isStored !== false) return;
    await this.#store(this.#current.root);
    this.#current.isStored = true;
  }

  async #store(root: Root): Promise<void> {
    try {
      await removeStaleTemporaries(this.#file);
      await writeDurably(this.#file, formatRoot(root));
    } catch (cause) {
      throw new HostError('AUTHORITY_FAILED', `cannot store the certificate authority in ${this.#file}`, {
        cause,
      });
    }
  }

  /** The roots of a file that has become unreadable are not trusted any more. */
  async #readRoots(): Promise<void> {
    const { upstreamCa, hostRoots = HOST_ROOTS } = this.#options;
    const version = filesVersion([...hostRoots, upstreamCa ?? '']);
    if (version === this.#roots.version && this.#problems.size === 0) return;
    const roots = { host: '', upstream: '', version };
    await this.#attempt('host', () => {
      roots.host = readHostRoots(hostRoots);
    });
    await this.#attempt('upstream', () => {
      if (upstreamCa === undefined) return;
      roots.upstream = readUpstreamRoots(upstreamCa);
      requireRoot(upstreamCa, roots.upstream, roots.host);
    });
    this.#roots = roots;
  }

  #writeBundle(): void {
    const folder = join(this.#options.runDir, BUNDLE_FOLDER);
    const [roots, own] = [this.roots(), this.#current?.root.certificate ?? ''];
    if (this.#trust?.roots !== roots || this.#trust.own !== own)
      this.#trust = { roots, own, files: buildTrustFiles(roots, own) };
    try {
      for (const [name, content] of Object.entries(this.#trust.files))
        writeMountedFile(join(folder, name), content);
    } catch (cause) {
      throw new HostError('AUTHORITY_FAILED', `cannot write the certificates in ${folder}`, { cause });
    }
  }

  /** A listener reports its own failure. */
  async #notify(): Promise<void> {
    await this.#attempt('listeners', () =>
      Promise.allSettled(this.onChanged.emit().map(async (done) => done)),
    );
  }

  async #attempt(step: string, run: () => unknown): Promise<void> {
    try {
      await run();
      this.#problems.delete(step);
    } catch (error) {
      const problem = describeError(error);
      if (!this.#problems.has(step)) this.#options.log.warn(problem);
      this.#problems.set(step, problem);
    }
  }
}

/** Returns the folder that containers mount, as a path of the host. The managed plugin has the host's /run in /host. */
export function trustFolderPath({ runDir }: { runDir: string }): string {
  return join(runDir, BUNDLE_FOLDER).replace(/^\/host(?=\/run\/)/, '');
}
