/** The version of this command, from package.json, and its commit. */
import { readFileSync } from 'node:fs';

export function clientVersion(): string {
  const text = readFileSync(new URL('../../package.json', import.meta.url), 'utf8');
  return (JSON.parse(text) as { version: string }).version;
}

/** Returns the commit that scripts/build has written. */
export function clientCommit(): string {
  return readFileSync(new URL('../commit', import.meta.url), 'utf8').trim();
}
