/** Temporary folders for tests. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';

/** Returns an empty folder, which is removed after the test, or without a context after the current file or suite. */
export function temporaryFolder(context: { after(step: () => void): void } = { after }): string {
  const folder = mkdtempSync(join(tmpdir(), 'weir-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}
