/** Finds the test files of the checkout, each with its suite, and groups them into processes. */
import { join } from 'node:path';
import { type Suite, SUITES } from '../suites.ts';

/** Which files a run includes. Each extent includes those before it. */
const EXTENTS = ['default', 'variants', 'long'] as const;
export type Extent = (typeof EXTENTS)[number];

export interface TestFile {
  /** The source, such as test/lab/ipv6.test.ts. */
  path: string;
  suite: Suite;
  /** The smallest extent that runs it. */
  extent: Extent;
}

/** Splits one of the lists of a suite. */
export function words(list: string | undefined): string[] {
  return list?.split(/\s+/).filter(Boolean) ?? [];
}

/** Whether one pattern of `suite.files` matches the path of a test. */
export function matches(suite: Suite, pattern: string, path: string): boolean {
  const expression = join(suite.folder ?? '', pattern).replaceAll('*', '.*');
  return new RegExp(`^${expression}(\\.long|\\.variants)?\\.test\\.ts$`).test(path);
}

export function compiledPath(source: string): string {
  return `dist/${source.replace(/\.ts$/, '.js')}`;
}

/** Returns the tests among `paths`, in the order of the suites. Throws if one is in no suite, since it would never run. */
export function findTestFiles(paths: readonly string[], suites: readonly Suite[] = SUITES): TestFile[] {
  const files = paths
    .filter((path) => path.endsWith('.test.ts'))
    .map((path) => {
      const suite = suites.find((each) => words(each.files).some((pattern) => matches(each, pattern, path)));
      if (suite === undefined) throw new Error(`${path} is in no suite: add it to test/suites.ts`);
      return { path, suite, extent: EXTENTS.find((name) => path.endsWith(`.${name}.test.ts`)) ?? 'default' };
    });
  return files.sort((a, b) => suites.indexOf(a.suite) - suites.indexOf(b.suite));
}

export function isWithin(file: TestFile, extent: Extent): boolean {
  return EXTENTS.indexOf(file.extent) <= EXTENTS.indexOf(extent);
}

/** Returns the files of each process. A shared process has the position of its first file. */
export function groupIntoJobs(files: readonly TestFile[], extent: Extent): TestFile[][] {
  const jobs = new Map<Suite | TestFile, TestFile[]>();
  for (const file of files) {
    const { sharesProcess } = file.suite;
    const isShared = sharesProcess === 'always' || (sharesProcess === 'by default' && extent === 'default');
    const key = isShared ? file.suite : file;
    jobs.set(key, [...(jobs.get(key) ?? []), file]);
  }
  return [...jobs.values()];
}
