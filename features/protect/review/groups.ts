/** Groups the entries of the review by client and domain, or by client and server, so that one decision settles many. */
import { hash } from 'node:crypto';
import { createRequire } from 'node:module';
import type * as Suffixes from 'tldts';
import type { api } from '../../../base/core/index.ts';
// past the index: see sighting.ts
import { isDnsName } from '../../../policy/advice/allowance.ts';
import type { Sighting } from './sighting.ts';

export type Group = NonNullable<api.ReviewEntry['group']>;

/** Returns the group that an entry is in, also if it is alone there. */
export function groupOf({ client, server }: Sighting): Group {
  const name = isDnsName(server) ? domainOf(server) : server;
  return { id: `g${hash('sha256', `${client}\n${name}`).slice(0, 9)}`, name };
}

let suffixes: typeof Suffixes | undefined;

/** The library is loaded at its first use, because its list takes 1 MB. */
function domainOf(name: string): string {
  suffixes ??= createRequire(import.meta.url)('tldts') as typeof Suffixes;
  return suffixes.getDomain(name, { allowPrivateDomains: true, extractHostname: false }) ?? name;
}

/** An entry that stands for many, for a new service or for a block, is in no group. */
export const canGroup = ({ kind, port }: Sighting): boolean => port !== '' && kind !== 'blocked';
