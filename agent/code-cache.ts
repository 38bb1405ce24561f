/**
 * Shortens a restart of the agent by saving the code that V8 has compiled for its JavaScript, and reusing it at the
 * next start.
 *
 * The compile cache of Node.js is not enough: it has only the top level of each module, so V8 would still compile each
 * function at its first call. Instead, the agent is bundled into one script, and `CachedScript` saves that script's
 * code at the end of the start, with all functions that have run by then. The cache of Node.js is used only for the few
 * packages outside of the bundle.
 */
import type { Script } from 'node:vm';

// `getBuiltinModule` is faster than an import, which would load everything that these modules offer.
const fs = process.getBuiltinModule('node:fs');
const Module = process.getBuiltinModule('node:module');
const path = process.getBuiltinModule('node:path');
const { fileURLToPath } = process.getBuiltinModule('node:url');
const vm = process.getBuiltinModule('node:vm');
const { crc32 } = process.getBuiltinModule('node:zlib');

/** The cache's folder in `run-dir`. Only root may enter it, because the agent executes its content. */
export const CODE_CACHE = 'code-cache';
/** The file in that folder: a checksum, and then the code. */
const SCRIPT_CODE = 'agent';
const CHECKSUM_BYTES = 4;

/** Node.js has these functions since version 22.10. */
const cache: typeof Module & { enableCompileCache?(folder: string): unknown; flushCompileCache?(): void } =
  Module;

/** A script whose value is a function, which gets `module`, `require` and `import.meta`. */
export class CachedScript {
  /** Whether the code of an earlier start is in use. */
  readonly isCached: boolean;
  readonly #url: URL;
  readonly #script: Script;
  /** The checksum of the source and of the version of Node.js. V8 itself compares only the source's length. */
  readonly #seed: number;

  /** Compiles the script, unless the cache in `runDir` has its code. The source must be ASCII. */
  constructor(url: URL, runDir: string) {
    const source = fs.readFileSync(url);
    this.#url = url;
    this.#seed = crc32(source, crc32(process.version));
    const cachedData = this.#read(path.join(runDir, CODE_CACHE, SCRIPT_CODE));
    this.#script = new vm.Script(source.toString('latin1'), { filename: fileURLToPath(url), cachedData });
    this.isCached = this.#script.cachedDataRejected === false;
  }

  /** Runs the script, and returns its exports. */
  run(): unknown {
    const module = { exports: {} };
    this.#script.runInThisContext()(module, Module.createRequire(this.#url), { url: this.#url.href });
    return module.exports;
  }

  /** Saves the code of all functions that have run so far. If that fails, the next start compiles them again. */
  save(runDir: string): void {
    cache.flushCompileCache?.(); // Node.js itself would save its part only at an orderly exit
    if (this.isCached) return;
    const file = path.join(runDir, CODE_CACHE, SCRIPT_CODE);
    const [checksum, code] = [Buffer.alloc(CHECKSUM_BYTES), this.#script.createCachedData()];
    checksum.writeUInt32LE(crc32(code, this.#seed));
    try {
      fs.rmSync(file, { force: true });
      fs.writeFileSync(file, checksum, { mode: 0o600, flag: 'wx' });
      fs.appendFileSync(file, code, { mode: 0o600 });
    } catch {
      // the checksum of an incomplete file is wrong
    }
  }

  /** Returns undefined if the file is missing, damaged or for another source, or if another user may have written it. */
  #read(file: string): Buffer | undefined {
    try {
      if (![path.dirname(file), file].every(isPrivate)) return undefined;
      const content = fs.readFileSync(file);
      const code = content.subarray(CHECKSUM_BYTES);
      return content.readUInt32LE() === crc32(code, this.#seed) ? code : undefined;
    } catch {
      return undefined;
    }
  }
}

function isPrivate(file: string): boolean {
  const { uid, mode } = fs.lstatSync(file);
  return uid === process.geteuid?.() && (mode & 0o077) === 0;
}

/**
 * Finds the setting `run-dir` in the arguments, the environment or the configuration file. It recognizes only the
 * common ways to write it: the real parser is not available yet, because its code is in the cache in that very folder.
 * A wrong guess only makes the start slower.
 */
export function guessRunDir(argv: readonly string[], env: Record<string, string | undefined>): string {
  const words = argv.flatMap((word) => word.split('='));
  const given = (flag: string, variable: string): string | undefined =>
    words.includes(flag) ? words[words.lastIndexOf(flag) + 1] : env[variable];
  const inFile = (): string | undefined => {
    try {
      const text = fs.readFileSync(given('--config', 'WEIR_CONFIG') ?? '/etc/weir/weir.yaml', 'utf8');
      return /^run-dir: +["']?([^\s"']+)/m.exec(text)?.[1];
    } catch {
      return undefined;
    }
  };
  return given('--run-dir', 'WEIR_RUN_DIR') || (inFile() ?? '/run/weir');
}

/** Enables the cache for the modules that are loaded from now on. Does nothing if the folder cannot be created. */
export function openCodeCache(runDir: string): void {
  const folder = path.join(runDir, CODE_CACHE);
  try {
    // set the mode regardless of the umask, because users have to reach their socket in this folder
    if (fs.mkdirSync(runDir, { recursive: true }) !== undefined) fs.chmodSync(runDir, 0o755);
    fs.mkdirSync(folder, { recursive: true, mode: 0o700 });
    cache.enableCompileCache?.(folder);
  } catch {
    // the agent reports that it cannot create its sockets
  }
}
