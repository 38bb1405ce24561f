/**
 * Finds the Compose file into which weir writes a network's driver (`weir adopt`) or a service's labels (`weir policy
 * suggest`). With Compose's `include`, the network or service may be defined in another file than the one that the user
 * passes, and the edit must then go there. An "entry" is such a network or service, named by its YAML path, such as
 * ['networks', 'front'].
 */
import { dirname, resolve } from 'node:path';
import { readText } from './files.ts';
import { parseContent, valueAt } from './marked-lines.ts';

type Section = 'networks' | 'services';

/** Returns the files that a file includes. An item of `include` is a path, or an object with paths in `path`. */
function includedBy(file: string, content: unknown): string[] {
  const entries = [valueAt(content, ['include']) ?? []].flat();
  const paths = entries.flatMap((entry) =>
    typeof entry === 'string' ? entry : (valueAt(entry, ['path']) ?? []),
  );
  return paths.map((path) => resolve(dirname(file), String(path)));
}

/** Returns the last file that defines an entry, among these files and those that they include. */
export function definingFile(
  files: readonly string[],
  path: readonly [Section, string],
  seen = new Set<string>(),
): string | undefined {
  for (const file of files.toReversed().filter((each) => !seen.has(each))) {
    seen.add(file);
    const content = parseContent(readText(file) ?? '');
    const found =
      valueAt(content, path) === undefined ? definingFile(includedBy(file, content), path, seen) : file;
    if (found !== undefined) return found;
  }
  return undefined;
}

/**
 * Returns the file to edit for an entry: `file`, or the included file that defines it. A later file can change what an
 * earlier one includes, but many versions of Compose refuse an entry in a file that also includes it. Throws
 * NotEditable or CommandError.
 */
export function fileFor(file: string, path: readonly [Section, string]): string {
  return definingFile([file], path) ?? file;
}
