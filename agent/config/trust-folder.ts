import { join } from 'node:path';
import { BUNDLE_FOLDER } from '../../features/secrets/index.ts';

/** Returns the folder that containers mount, as a path of the host. The managed plugin has the host's /run in /host. */
export function trustFolderOf({ runDir }: { runDir: string }): string {
  return join(runDir, BUNDLE_FOLDER).replace(/^\/host(?=\/run\/)/, '');
}
