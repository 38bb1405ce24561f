/** Temporary folders for tests. */
import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

let root: string | undefined;

/** Returns an empty folder. It is removed when the process ends, and so after all that a test closes in it. */
export function temporaryFolder(): string {
  if (root === undefined) {
    root = realpathSync(mkdtempSync(join(tmpdir(), 'weir-')));
    chmodSync(root, 0o755); // Some tests open their folder to another user.
    process.on('exit', () => rmSync(root!, { recursive: true, force: true, maxRetries: 5 }));
  }
  return mkdtempSync(`${root}/`);
}

/** Returns a temporary folder with these files, by their paths. */
export function folderWith(files: Record<string, string | Buffer>): string {
  const folder = temporaryFolder();
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  }
  return folder;
}
