/**
 * The format of the snapshots, and their comparison with the last release. An entry of a snapshot belongs to that release
 * unless it has a mark. A digest of these entries keeps an edit of a snapshot from hiding a removal.
 */
import { createHash } from 'node:crypto';

const MARK = ' [unreleased]';
const INDENT = '    ';

/** `fact` is one line that users can depend on. `wording` is text for people, which may change after a release. */
export type Entry = readonly [fact: string, ...wording: string[]];

/** The entries of each interface, by its name. */
export type Interfaces = Record<string, readonly Entry[]>;

/** The texts of the snapshots, of release.txt and of withdrawn.txt, by their names without `.txt`. */
export type Files = Record<string, string>;

/** Returns the entries of a file. Lines that start with `#` are comments. */
function parse(text = ''): Entry[] {
  const blocks = text.match(/^[^\s#].*(?:\n .*)*/gm) ?? [];
  return blocks.map((block) => block.split('\n') as [string, ...string[]]);
}

/** Returns a sorted snapshot. Entries with the same fact become one. */
function format(entries: readonly Entry[], isReleased: (fact: string) => boolean): string {
  const merged = new Map<string, string[]>();
  for (const [fact, ...wording] of entries) merged.set(fact, [...(merged.get(fact) ?? []), ...wording]);
  const lines = [...merged.keys()].sort().flatMap((fact) => {
    const wording = [...new Set(merged.get(fact))].sort().flatMap((text) => text.trimEnd().split('\n'));
    return [isReleased(fact) ? fact : fact + MARK, ...wording.map((line) => (INDENT + line).trimEnd())];
  });
  return `${lines.join('\n')}\n`;
}

/** Returns each fact as `INTERFACE: FACT`. */
function qualifiedFacts(interfaces: Interfaces): Set<string> {
  return new Set(
    Object.entries(interfaces).flatMap(([name, entries]) => entries.map(([fact]) => `${name}: ${fact}`)),
  );
}

function releaseFile(version: string, facts: ReadonlySet<string>): string {
  const digest = createHash('sha256').update([...facts].sort().join('\n'));
  return `version ${version}\nentries ${facts.size}\nsha256 ${digest.digest('hex')}\n`;
}

function snapshots(current: Interfaces, released: ReadonlySet<string>): Files {
  return Object.fromEntries(
    Object.entries(current).map(([name, entries]) => [
      name,
      format(entries, (fact) => released.has(`${name}: ${fact}`)),
    ]),
  );
}

export interface Comparison {
  /** The version of the last release. */
  version: string;
  /** How the code or the stored files break that release. */
  faults: string[];
  /** The snapshots of the code. Store them only if there are no faults. */
  files: Files;
}

/** Compares the interfaces of the code with the release that the stored files describe. */
export function compare(current: Interfaces, { release = '', withdrawn, ...stored }: Files): Comparison {
  const version = /^version (.+)/.exec(release)?.[1] ?? 'none';
  const unmarked = Object.entries(stored).map(([name, text]) => [
    name,
    parse(text).filter(([fact]) => !fact.endsWith(MARK)),
  ]);
  const exceptions = parse(withdrawn);
  const released = qualifiedFacts(Object.fromEntries(unmarked));
  const allowed = qualifiedFacts(current);
  for (const [fact] of exceptions) for (const facts of [released, allowed]) facts.add(fact);
  const faults = [
    ...[...released].filter((fact) => !allowed.has(fact)).map((fact) => `removed or changed: ${fact}`),
    ...exceptions
      .filter((entry) => entry.length === 1)
      .map(([fact]) => `withdrawn without a reason: ${fact}`),
  ];
  if (releaseFile(version, released) !== release)
    faults.push('the unmarked and the withdrawn entries are not those of release.txt: undo the edit');
  return { version, faults, files: snapshots(current, released) };
}

/** Returns the files in which all current entries belong to this release. */
export function freeze(current: Interfaces, version: string): Files {
  const facts = qualifiedFacts(current);
  return {
    ...snapshots(current, facts),
    release: releaseFile(version, facts),
    withdrawn: `# Entries of ${version} that are removed on purpose: "INTERFACE: ENTRY", and the reason indented below.\n`,
  };
}
