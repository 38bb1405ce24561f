/** The version of this build, from package.json, and its commit. */
import { readFileSync } from 'node:fs';

const manifest = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
  version: string;
};

export const VERSION = manifest.version;
/** Written by scripts/build. */
const commit = readFileSync(new URL('../commit', import.meta.url), 'utf8').trim();
export const BUILD = { version: VERSION, commit };
