/**
 * dockerd mounts a container's root file system and network namespace when it starts the container. So its mount table
 * (/proc/PID/mounts) shows which containers are starting, and in which order (started-containers.ts). This class
 * searches that table. It has two lines for each running container, so only the lines that contain the wanted text are
 * parsed. A "position" is the offset of a line in the file, and is larger for a later mount.
 */
export class MountTable {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  /** Returns the position of the first mount point that has a folder of this name in its path. */
  firstWithin(name: string): number | undefined {
    for (const { at, path } of this.#mentioning(name)) if (path.includes(name)) return at;
    return undefined;
  }

  /** Returns the position of the last mount point with this name. */
  lastNamed(name: string): number | undefined {
    return [...this.#mentioning(name)].findLast(({ path }) => path.at(-1) === name)?.at;
  }

  /** Returns the option `workdir` of the overlay mount at a position, or undefined for another kind of mount. */
  workdirAt(at: number): string | undefined {
    const option = /.*,workdir=([^, ]+)/y;
    option.lastIndex = at;
    // The kernel writes a space or a comma in a path as an octal escape.
    const unescape = (_: string, code: string): string => String.fromCodePoint(Number.parseInt(code, 8));
    return option.exec(this.#text)?.[1]?.replaceAll(/\\([0-7]{3})/g, unescape);
  }

  *#mentioning(name: string): Generator<{ at: number; path: string[] }> {
    const text = this.#text;
    for (let found = text.indexOf(name); found >= 0 && found < text.length;) {
      const [at, lineEnd] = [text.lastIndexOf('\n', found) + 1, text.indexOf('\n', found)];
      const end = lineEnd < 0 ? text.length : lineEnd;
      yield { at, path: (text.slice(at, end).split(' ')[1] ?? '').split('/') };
      found = text.indexOf(name, end + 1);
    }
  }
}
