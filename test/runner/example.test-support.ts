/** Small checkouts for the tests of the runner. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';

export function writeFiles(root: string, files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: 0o755 });
  }
}

/** Returns a folder with these files, which is removed after the test. */
export function exampleCheckout(context: TestContext, files: Record<string, string>): string {
  const root = mkdtempSync(join(tmpdir(), 'weir-runner-'));
  context.after(() => rmSync(root, { recursive: true }));
  writeFiles(root, files);
  return root;
}
