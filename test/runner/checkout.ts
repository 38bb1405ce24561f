/** The files of the checkout, and what a test depends on. All paths are relative to the root of the checkout. */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

/** The folder of recorded results. Unit tests also run without root. */
export const CACHE =
  process.env['WEIR_CACHE'] ??
  (process.geteuid?.() === 0 ? '/var/cache/weir' : join(homedir(), '.cache/weir'));

/** Names that git ignores, and hidden files, none of which changes what is built. */
const IGNORED = /^(\.|(node_modules|dist|coverage)$|weir-.*\.tgz$)/;
const TEST_CODE = /^(test|bench)\/|\.test(-support)?\.tsx?$/;
/** Tests run the commands of the examples' pages, so those count as part of the product. */
const DOCUMENT = /^docs\/|^(?!examples\/).*\.md$/;
const COMMENT_LINE = /^\s*(\/\/|\/?\*).*$/gm;

export function digest(...parts: (string | Buffer)[]): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part).update('\0');
  return hash.digest('hex').slice(0, 16);
}

function listFiles(root: string, folder = ''): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true })
    .filter(({ name }) => !IGNORED.test(name))
    .flatMap((entry) => {
      const path = join(folder, entry.name);
      if (entry.isDirectory()) return listFiles(root, path);
      return entry.isFile() ? [path] : [];
    });
}

/** A view of the checkout that reads each file once, when it is first needed. Create a new one to see later changes. */
export class Checkout {
  readonly root: string;
  readonly files: readonly string[];
  readonly #testCode: ReadonlySet<string>;
  readonly #documents: readonly string[];
  readonly #digests = new Map<string, string>();
  readonly #named = new Map<string, string[]>();
  #product: string | undefined;

  constructor(root: string = ROOT) {
    this.root = root;
    this.files = listFiles(root).sort();
    this.#testCode = new Set(this.files.filter((path) => TEST_CODE.test(path)));
    this.#documents = this.files.filter((path) => DOCUMENT.test(path));
  }

  /** A digest of everything except tests and documents. The versions of the peers count, too. */
  get productDigest(): string {
    const isProduct = (path: string): boolean =>
      path === 'test/peers.txt' || !(this.#testCode.has(path) || DOCUMENT.test(path));
    return (this.#product ??= this.digestOf(this.files.filter(isProduct)));
  }

  /**
   * Returns the files of a test, apart from the product: the test code that it imports or starts, the documents that this
   * code names, and the data and C programs in its folder of test/.
   */
  inputsOf(test: string): string[] {
    const inputs = new Set([test]);
    for (const path of inputs)
      if (/\.tsx?$/.test(path)) for (const next of this.#namedBy(path)) inputs.add(next);
    const folder = /^test\/[^/]+\//.exec(test)?.[0];
    for (const path of this.#testCode)
      if (folder !== undefined && path.startsWith(folder) && !path.endsWith('.ts')) inputs.add(path);
    return [...inputs].sort();
  }

  /** Reads all files now, so that this view does not see later edits. */
  freeze(): void {
    for (const path of this.files) this.#digestOfFile(path);
    for (const path of this.#testCode) if (/\.tsx?$/.test(path)) this.#namedBy(path);
  }

  digestOf(paths: readonly string[]): string {
    return digest(...paths.flatMap((path) => [path, this.#digestOfFile(path)]));
  }

  #digestOfFile(path: string): string {
    const known = this.#digests.get(path) ?? digest(readFileSync(join(this.root, path)));
    this.#digests.set(path, known);
    return known;
  }

  /** Returns the test code and the documents whose paths a module contains outside its comments. */
  #namedBy(path: string): string[] {
    const known = this.#named.get(path);
    if (known !== undefined) return known;
    const code = readFileSync(join(this.root, path), 'utf8').replace(COMMENT_LINE, '');
    const modules = [...code.matchAll(/['"`]([\w./-]+)\.[jt]s(x?)['"`]/g)].flatMap(([, stem = '', x]) => [
      join(dirname(path), `${stem}.ts${x}`),
      `${stem.replace(/^dist\//, '')}.ts${x}`,
    ]);
    const named = [
      ...modules.filter((module) => this.#testCode.has(module) && !module.endsWith('.test.ts')),
      ...this.#documents.filter((document) => code.includes(document)),
    ];
    this.#named.set(path, named);
    return named;
  }
}
