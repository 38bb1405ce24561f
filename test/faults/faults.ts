/** Lists the faults of the built checkout. */
import { readFileSync } from 'node:fs';
import { SourceMap, type SourceMapPayload } from 'node:module';
import { join } from 'node:path';
import { type Checkout, digest } from '../runner/checkout.ts';
import { compiledPath } from '../runner/test-files.ts';
import { findCSites } from './c-sites.ts';
import { findJavaScriptSites } from './javascript-sites.ts';
import { isInScope } from './scope.ts';
import type { Site } from './site.ts';

export interface Source {
  path: string;
  isC: boolean;
  /** The C file, or the compiled module. */
  text: string;
  /** Each has the number of its first outcome, which is unique in the checkout. */
  sites: (Site & { outcome: number })[];
}

export interface Fault {
  source: Source;
  outcome: number;
  /** Identifies the fault within its source, also after other lines have changed. */
  key: string;
  line: number;
  /** The code, and what the fault does to it. */
  change: string;
}

export function findSources(checkout: Checkout): Source[] {
  let count = 0;
  // The C files come first, so that their compiled probes stay valid when TypeScript changes.
  const paths = checkout.files
    .filter(isInScope)
    .sort((a, b) => Number(a.endsWith('.ts')) - Number(b.endsWith('.ts')));
  return paths.map((path) => {
    const isC = !path.endsWith('.ts');
    const text = readFileSync(join(checkout.root, isC ? path : compiledPath(path)), 'utf8');
    const sites = (isC ? findCSites : findJavaScriptSites)(text).map((site) => ({
      ...site,
      outcome: 2 * count++,
    }));
    return { path, isC, text, sites };
  });
}

/** Returns a function that gives the line in the source for an offset in `source.text`. */
function lineFinder(root: string, { path, isC, text }: Source): (offset: number) => number {
  const payload = isC ? undefined : readFileSync(join(root, `${compiledPath(path)}.map`), 'utf8');
  const map = payload === undefined ? undefined : new SourceMap(JSON.parse(payload) as SourceMapPayload);
  const starts = [0, ...Array.from(text.matchAll(/\n/g), ({ index }) => index + 1)];
  return (offset) => {
    const line = starts.findLastIndex((start) => start <= offset) + 1;
    const origin = map?.findOrigin(line, offset - starts[line - 1]! + 1) ?? {};
    return 'lineNumber' in origin ? Number(origin.lineNumber) : line;
  };
}

export function faultsOf(root: string, source: Source): Fault[] {
  const lineAt = lineFinder(root, source);
  const seen = new Map<string, number>();
  return source.sites.flatMap(({ start, end, faults, outcome }) =>
    faults.flatMap((effect, side) => {
      if (effect === undefined) return [];
      const code = source.text.slice(start, end).replace(/\s+/g, ' ');
      const occurrence = (seen.get(code + effect) ?? 0) + 1;
      seen.set(code + effect, occurrence);
      const change = `${code.length > 90 ? `${code.slice(0, 89)}…` : code}  → ${effect}`;
      return [
        {
          source,
          outcome: outcome + side,
          key: digest(code, effect, `${occurrence}`),
          line: lineAt(start),
          change,
        },
      ];
    }),
  );
}
