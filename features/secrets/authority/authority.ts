/**
 * This host's certificate authority (CA) for TLS interception, and the files with which containers trust it.
 *
 * To apply rules to HTTPS requests or to add API keys to them, weir's proxy terminates a container's TLS connection. It
 * needs a certificate for each such server name, and containers must trust the issuer: this CA's root certificate. The
 * root and its key stay in the state folder. Containers mount a folder of public files, in which the bundle has the CA
 * certificates that the host trusts (its "roots") and this root. These files are rewritten in place, because a bind
 * mount of a file keeps its inode.
 *
 * Running programs have already read the bundle, so `weir ca rotate` must not break them. For example, when root B
 * replaces root A, A signs a copy of B, and the proxy sends that copy in each chain. A program that still trusts only A
 * accepts the new certificates until the next rotation.
 */
import { X509Certificate } from 'node:crypto';
import {
  chmodSync,
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  ftruncateSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import {
  type api,
  BugError,
  type Clock,
  describeError,
  HostError,
  KeyedLock,
  Listeners,
  type Log,
  removeStaleTemporaries,
  systemClock,
  UserError,
  writeDurably,
} from '../../../base/core/index.ts';
import { IMAGE_ROOTS_FOLDER, readImageRoots, storedIds, storeImageRoots } from './image-roots.ts';
import { certificateBytes, certificatesIn } from './pem.ts';
import { createRoot, formatRoot, readRoot, type Root, ROOT_NAME } from './root.ts';
import { ServerIssuer } from './server-issuer.ts';
import { buildTrustFiles, TRUST_TARGET } from './trust.ts';

/** The file in the state folder with the key and the certificates of the CA. */
export const AUTHORITY_FILE = 'authority.pem';
/** The folder in the run folder with the files for containers. */
export const BUNDLE_FOLDER = 'ca';
const DAY_MS = 86_400_000;
/** How long before their issue certificates are valid, for clients whose clock is behind. */
const SLACK_MS = 2 * DAY_MS;
/**
 * The lifetime of a certificate for an intercepted name. The proxy gets no new ones while the agent is stopped, and
 * needs none for at least eleven months.
 */
const VALID_MS = 365 * DAY_MS;
/** The age at which a certificate is replaced. */
const RENEWED_MS = 30 * DAY_MS;
/** The limit of names with a certificate. With a pattern in its rules, a container chooses the names. */
const MAX_NAMES = 8192;
const NAME = /^[\w*.:-]{1,253}$/;
const DER_SEQUENCE = 0x30;

export interface AuthorityOptions {
  stateDir: string;
  runDir: string;
  /** The setting `upstream-ca`: a file with further CAs to trust for servers. */
  upstreamCa: string | undefined;
  log: Log;
  /** The paths at which to look for the host's roots. Default: those of the usual distributions. */
  hostRoots?: readonly string[];
  clock?: Clock;
}

export class Authority {
  /** Called when `certificateFor` or `roots` have other results than before. `rotate` waits for the listeners. */
  readonly onChanged = new Listeners<[], void | Promise<void>>();
  readonly #options: AuthorityOptions;
  readonly #file: string;
  readonly #lock = new KeyedLock();
  /** The current problems, by the step that has failed. */
  readonly #problems = new Map<string, string>();
  /** The root, the certificates that it has signed for names, and whether the root is in its file. */
  #current: { root: Root; sites: SiteCertificates; isStored: boolean } | undefined;
  /** The CAs that are trusted for servers, as PEM. `version` is the `filesVersion` of their files. */
  #roots: { host: string; upstream: string; version?: string } = { host: '', upstream: '' };
  /**
   * Both texts of `#roots`, joined once. The proxy uses it as a map key in each update, and V8 would copy and hash a
   * new string.
   */
  #allRoots = '';
  /**
   * The files for containers, and the certificates that they were built from. `own` is weir's root, and `roots` all
   * others. `images` has the IDs of the image bundles that are written.
   */
  #trust:
    | {
        roots: string;
        own: string;
        files: Record<string, string | Buffer>;
        images: Set<string>;
        version?: string;
      }
    | undefined;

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

  /** Returns the PEM of the host's roots and of `upstreamCa`, without this authority. */
  roots(): string {
    return this.#allRoots;
  }

  /** Replaces the root. Throws HostError AUTHORITY_FAILED if the new one cannot be stored; then nothing has changed. */
  rotate(): Promise<void> {
    return this.#lock.run('', async () => {
      const root = await createRoot(this.#current?.root);
      await this.#store(root);
      this.#use(root, true);
      this.#problems.delete('root');
      // Update the proxy first: both bundles accept the new chain, but only the old bundle accepts the old chain.
      await this.#notify();
      await this.#attempt('bundle', () => this.#writeBundle());
    });
  }

  /** Reads the host's roots again, renews certificates, repairs the bundle, and retries what has failed. Never rejects. */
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

  /**
   * @error AUTHORITY_FAILED The agent cannot read or store the certificate authority (CA) with which it intercepts TLS,
   * or cannot write the CA certificates that containers mount. It tries again every ten seconds. If the CA's file,
   * `authority.pem` in the state folder, is damaged, create a new CA with `weir ca rotate`, and restart the containers
   * that trust the old one.
   */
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

  /**
   * Reads the root, or creates one. A new root that cannot be stored is used anyway, and stored as soon as possible. A
   * root whose file was deleted is stored again.
   */
  async #loadRoot(): Promise<void> {
    if (this.#current === undefined) {
      const stored = readRoot(this.#file);
      this.#use(stored ?? (await createRoot()), stored !== undefined);
    }
    if (this.#current === undefined || (this.#current.isStored && existsSync(this.#file))) return;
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

  /** Reads the roots that are trusted for servers. The roots in a file that has become unreadable are no longer trusted. */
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
    this.#allRoots = roots.host + roots.upstream;
  }

  /**
   * Returns the path, inside a container, of a folder whose bundle also has these certificates of its image. Throws
   * HostError AUTHORITY_FAILED. If the image adds nothing to the host's roots, that is the folder which all containers
   * share.
   */
  trustFolderWith(certificates: readonly string[]): string {
    const id = storeImageRoots(join(this.#options.stateDir, IMAGE_ROOTS_FOLDER), certificates, this.roots());
    if (id === undefined) return TRUST_TARGET;
    this.#writeBundle();
    return `${TRUST_TARGET}/${id}`;
  }

  #writeBundle(): void {
    const folder = join(this.#options.runDir, BUNDLE_FOLDER);
    const [roots, own] = [this.roots(), this.#current?.root.certificate ?? ''];
    if (this.#trust?.roots !== roots || this.#trust.own !== own)
      this.#trust = { roots, own, files: buildTrustFiles(roots, own), images: new Set() };
    try {
      const stored = join(this.#options.stateDir, IMAGE_ROOTS_FOLDER);
      for (const id of storedIds(stored)) {
        if (this.#trust.images.has(id) && existsSync(join(folder, id))) continue;
        const files = buildTrustFiles(roots + readImageRoots(stored, id), own, `${TRUST_TARGET}/${id}`);
        for (const [name, content] of Object.entries(files))
          writeMountedFile(join(folder, id, name), content);
        this.#trust.images.add(id);
      }
      this.#trust.version = writeChanged(folder, this.#trust);
    } catch (cause) {
      throw new HostError('AUTHORITY_FAILED', `cannot write the certificates in ${folder}`, { cause });
    }
  }

  /** Calls the listeners of `onChanged`, and waits for them. Each reports its own failure. */
  async #notify(): Promise<void> {
    await this.#attempt('listeners', () =>
      Promise.allSettled(this.onChanged.emit().map(async (done) => done)),
    );
  }

  /** Runs a step, and keeps its error for the status until the same step succeeds. It logs only the first failure. */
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

/** Writes files unless they still have `version`, because comparing their contents takes much longer. Returns their version. */
function writeChanged(
  folder: string,
  { files, version }: { files: Record<string, string | Buffer>; version?: string },
): string {
  const paths = [folder, ...Object.keys(files).map((name) => `${folder}/${name}`)];
  if (filesVersion(paths) === version) return version;
  for (const [name, content] of Object.entries(files)) writeMountedFile(join(folder, name), content);
  return filesVersion(paths);
}

const { O_CREAT, O_NOFOLLOW, O_NONBLOCK, O_RDWR } = constants;

/**
 * Writes a file that containers bind-mount, and makes it readable by all. Such a mount keeps its inode, so the file is
 * overwritten in place, never replaced. Writes nothing if it already has this content.
 */
export function writeMountedFile(file: string, text: string | Buffer): void {
  mkdirSync(dirname(file), { recursive: true });
  chmodSync(dirname(file), 0o755);
  // Docker creates a folder if the source of a mount is missing.
  if (lstatSync(file, { throwIfNoEntry: false })?.isFile() === false) rmSync(file, { recursive: true });
  const fd = openSync(file, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK, 0o644);
  try {
    fchmodSync(fd, 0o644);
    const content = Buffer.from(text);
    if (lstatSync(file).size === content.length && readFileSync(fd).equals(content)) return;
    // Truncate last: readers never see an empty file, and a full disk leaves the space that the file has.
    for (let done = 0; done < content.length;) done += writeSync(fd, content, done, undefined, done);
    ftruncateSync(fd, content.length);
  } finally {
    closeSync(fd);
  }
}

interface Issued {
  time: number;
  text: string;
}

/** Signs and caches the certificates of one root for intercepted server names ("sites"). */
export class SiteCertificates {
  readonly #root: Root;
  readonly #clock: Clock;
  /** The certificates by name, the most recently used last. */
  readonly #issued = new Map<string, Issued>();
  #issuer: ServerIssuer | undefined;

  constructor(root: Root, clock: Clock) {
    this.#root = root;
    this.#clock = clock;
  }

  /**
   * Returns the certificate, chain and key for a name, and signs one if necessary. The text stays the same while it is
   * cached.
   */
  get(name: string): string {
    const time = this.#clock.now();
    const issued = this.#issued.get(name) ?? { time, text: this.#issue(name, time) };
    this.#issued.delete(name);
    this.#issued.set(name, issued);
    const [oldest = name] = this.#issued.keys();
    if (this.#issued.size > MAX_NAMES) this.#issued.delete(oldest);
    return issued.text;
  }

  /**
   * Drops certificates that are due for renewal, or dated in the future because the clock was set back. Returns whether
   * any were.
   */
  dropOld(): boolean {
    const now = this.#clock.now();
    const old = [...this.#issued].filter(([, { time }]) => now > time + RENEWED_MS || now < time - DAY_MS);
    for (const [name] of old) this.#issued.delete(name);
    return old.length > 0;
  }

  #issue(name: string, time: number): string {
    if (!NAME.test(name)) throw new BugError(`${JSON.stringify(name)} is no name for a certificate`);
    this.#issuer ??= new ServerIssuer(this.#root);
    const validity = { notBefore: new Date(time - SLACK_MS), notAfter: new Date(time + VALID_MS) };
    const { certificate, key } = this.#issuer.createPair(name, validity);
    // `link` is the copy of the root that the previous root has signed.
    return certificate + this.#root.link + key;
  }
}

// The authorities from which the certificates of servers must come: those of the host, and of `upstream-ca`.

/**
 * The files with the host's roots; the first that exists is used. scripts/plugin-build links their folders to those of
 * the host.
 */
export const HOST_ROOTS = [
  '/etc/ssl/certs/ca-certificates.crt', // Debian, Ubuntu, Alpine, Arch
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem', // Red Hat, Fedora
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/var/lib/ca-certificates/ca-bundle.pem', // SUSE
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
];

/** Returns the roots of the host as PEM, or those of Node.js if it has no such file. */
export function readHostRoots(files: readonly string[]): string {
  const file = files.find((path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true);
  const content =
    file === undefined
      ? Buffer.from(process.getBuiltinModule('node:tls').rootCertificates.join('\n'))
      : readFileSync(file);
  // If an administrator has added weir's root to the host, it must not stay in the bundle after a rotation.
  return certificatesIn(content)
    .filter((certificate) => !certificateBytes(certificate).includes(ROOT_NAME))
    .join('');
}

/** Returns only the certificates of a PEM or DER file, as PEM. Throws UserError CONFIG_INVALID. */
export function readUpstreamRoots(file: string): string {
  const content = readUpstreamFile(file);
  const found: (string | Buffer)[] = certificatesIn(content);
  if (found.length === 0 && content[0] === DER_SEQUENCE) found.push(content);
  if (found.length === 0) throw invalid(`${file} contains no certificate`);
  return found
    .map((certificate, index) => {
      try {
        return new X509Certificate(certificate).toString();
      } catch {
        throw invalid(`certificate ${index + 1} in ${file} is damaged`);
      }
    })
    .join('');
}

/**
 * Throws UserError CONFIG_INVALID if no chain of these certificates ends at a root, in which case they could verify no
 * server.
 */
export function requireRoot(file: string, upstream: string, hostRoots: string): void {
  const parse = (pem: string): X509Certificate[] =>
    certificatesIn(Buffer.from(pem)).map((each) => new X509Certificate(each));
  const own = parse(upstream);
  if (own.some(({ subject, issuer }) => subject === issuer)) return;
  if (parse(hostRoots).some((root) => own.some((each) => each.checkIssued(root)))) return;
  const issuer = own.at(-1)?.issuer.replaceAll('\n', ', ');
  throw new UserError(
    'CONFIG_INVALID',
    `--upstream-ca: ${file} contains no root certificate, and so has no effect`,
    {
      hint: `add the certificate of ${issuer}, and of each authority above it`,
    },
  );
}

function readUpstreamFile(file: string): Buffer {
  try {
    if (statSync(file).isFile()) return readFileSync(file);
  } catch (cause) {
    throw invalid(`cannot read ${file}`, cause);
  }
  throw invalid(`${file} is not a file`);
}

function invalid(message: string, cause?: unknown): UserError {
  const hint = 'name a file with the certificates of authorities, from "-----BEGIN CERTIFICATE-----" on';
  return new UserError('CONFIG_INVALID', `--upstream-ca: ${message}`, { cause, hint });
}

/** Returns a text that changes when one of the files does. */
export function filesVersion(files: readonly string[]): string {
  return files
    .map((file) => {
      try {
        const { ino, size, ctimeMs } = statSync(file);
        return `${ino} ${size} ${ctimeMs}`;
      } catch {
        return '';
      }
    })
    .join();
}
