/** Compares docs/design/test-evidence.md with the claims of SECURITY.md, and with the sources of the tests. */
import { describeEntry, type Entry, listItems, needingTests, PAGE, parseEntries } from './evidence.ts';
import { findTitles, type Run } from './titles.ts';

/** Returns the text of a file of the checkout, or undefined if there is none. */
export type Read = (path: string) => string | undefined;

/** Each item and each row in these chapters of SECURITY.md is a claim. */
const CHAPTERS = ['Guarantees', 'Attacks and defences'];
/** The entries of these sections of the page state their claims themselves. */
const OWN_SECTIONS = ['Defences that the limits mention', 'Invariants'];

function withoutMarkup(text: string): string {
  return text.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').replaceAll('**', '');
}

/** Returns the claims of each section. */
function parseClaims(security: string): Map<string, string[]> {
  const chapters = security
    .split(/^(?=## )/m)
    .filter((text) => CHAPTERS.includes(/^## (.*)/.exec(text)?.[1] ?? ''));
  const claims = new Map<string, string[]>();
  for (const { section, text } of listItems(chapters.join('')))
    claims.set(section, [...(claims.get(section) ?? []), withoutMarkup(text)]);
  return claims;
}

/** Each entry quotes the beginning of exactly one claim, and both have the same order. */
function compareSection(section: string, claims: readonly string[], entries: readonly Entry[]): string[] {
  const faults: string[] = [];
  const order: number[] = [];
  for (const entry of entries) {
    const quoted = claims.flatMap((claim, at) => (claim.startsWith(entry.claim) ? at : []));
    if (quoted.length === 1) order.push(quoted[0]!);
    else
      faults.push(`${describeEntry(entry)}: ${quoted.length} claims of SECURITY.md begin with these words`);
  }
  for (const [at, claim] of claims.entries())
    if (!order.includes(at)) faults.push(`${PAGE}: ${section}: needs an entry for "${claim}"`);
  if (order.some((at, index) => at <= (order[index - 1] ?? -1)))
    faults.push(`${PAGE}: ${section}: needs one entry for each claim, in the order of SECURITY.md`);
  return faults;
}

function compareClaims(security: string, entries: readonly Entry[]): string[] {
  const claims = parseClaims(security);
  const missing = CHAPTERS.filter((chapter) => !security.includes(`## ${chapter}\n`));
  const outer = entries.filter(({ isNested }) => !isNested);
  const sections = new Set([...claims.keys(), ...outer.map(({ section }) => section)]);
  return [
    ...missing.map((chapter) => `SECURITY.md: has no chapter "${chapter}"`),
    ...[...sections]
      .filter((section) => !OWN_SECTIONS.includes(section))
      .flatMap((section) =>
        compareSection(
          section,
          claims.get(section) ?? [],
          outer.filter((entry) => entry.section === section),
        ),
      ),
  ];
}

function compareTests(entries: readonly Entry[], read: Read): string[] {
  const files = new Map<string, Map<string, Run>>();
  const titlesOf = (path: string): Map<string, Run> => {
    if (!files.has(path)) files.set(path, findTitles(path, read(path) ?? ''));
    return files.get(path)!;
  };
  return needingTests(entries).flatMap((entry) => {
    const runs = entry.tests.map(({ path, title }) => titlesOf(path).get(title));
    const faults = [
      ...(entry.claim === '' ? ['does not begin with its claim in bold'] : []),
      ...entry.strays.map((stray) => `${stray} needs the form \`file\` “title”`),
      ...entry.tests.flatMap(({ path, title }, at) => (runs[at] ? [] : `${path} has no test “${title}”`)),
      ...(runs.includes('default') ? [] : ['has no test of the default run']),
    ];
    return faults.map((fault) => `${describeEntry(entry)}: ${fault}`);
  });
}

/** Returns a line for each claim without an entry, each test that does not exist, and each entry without a default test. */
export function checkEvidence(read: Read): string[] {
  const entries = parseEntries(read(PAGE) ?? '');
  return [...compareClaims(read('SECURITY.md') ?? '', entries), ...compareTests(entries, read)];
}
