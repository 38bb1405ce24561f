/**
 * Avoids restarts of HAProxy when the names whose TLS it intercepts (decrypts) change. Most changes reach the running
 * process, but three things are fixed in its configuration. Together they are the "setup":
 * - the number of crt-lists: lists of certificates by server name, each with its own listener;
 * - the certificates for name patterns, each with its own listener;
 * - the "origins": the TLS settings for the proxy's connections to servers (trusted CAs and a client certificate).
 *
 * This file keeps the setup unchanged while it has everything that the rules need, even if parts of it are unused. Only
 * when something is missing does it choose a new setup, which needs a new process. The setup is saved in a file,
 * because a restarted agent must generate the same configuration to keep the running process.
 */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../../../base/core/index.ts';
import { readRecords, workFolder } from '../../../base/process/index.ts';
import type { PemFile } from './pem.ts';

/** The least number of crt-lists. One name can have this many different certificates before the process must be replaced. */
const MIN_LISTS = 4;

export interface OriginFiles {
  name: string;
  authority: PemFile;
  client?: PemFile;
}

/** What the current rules need from the setup. */
export interface TlsNeeds {
  /** The crt-lists (HAProxy's lists of certificates by server name). Only their number matters here. */
  lists: readonly unknown[];
  /** The certificates that need their own listener, which are those of patterns. */
  certificates: PemFile[];
  origins: OriginFiles[];
  /** Origins that nothing uses yet. A new setup gets them too, so that the first intercepted name needs no restart. */
  spareOrigins: OriginFiles[];
}

/** The number of crt-lists, and the file names of certificates and origins, in HAProxy's configuration. */
export interface TlsSetup {
  lists: number;
  certificates: string[];
  origins: { name: string; authority: string; client?: string }[];
}

export function listName(at: number): string {
  return `list${at}`;
}

export class SavedTlsSetup {
  current: TlsSetup = { lists: 0, certificates: [], origins: [] };
  readonly #folder: string;
  readonly #file: string;
  #isRead = false;

  constructor(folder: string) {
    this.#folder = folder;
    this.#file = join(folder, 'tls-setup.json');
  }

  /**
   * Chooses and saves a new setup if the current one lacks something. Returns true then: HAProxy has to be replaced.
   */
  cover(needs: TlsNeeds): boolean {
    if (!this.#isRead) this.current = this.#read() ?? this.current;
    this.#isRead = true;
    if (covers(this.current, needs)) return false;
    const setup = chooseSetup(needs);
    mkdirSync(this.#folder, { recursive: true, mode: 0o700 });
    replaceFile(this.#file, JSON.stringify(setup));

    this.current = setup;
    return true;
  }

  /**
   * Returns the saved setup of the running process. Returns undefined if none runs, or if one of its files was never
   * written.
   */
  #read(): TlsSetup | undefined {
    if (!existsSync(this.#file) || readRecords(this.#folder).length === 0) return undefined;
    const setup = JSON.parse(readFileSync(this.#file, 'utf8')) as TlsSetup;
    return filesIn(setup).every((name) => existsSync(join(workFolder(this.#folder), name)))
      ? setup
      : undefined;
  }
}

export function filesIn({ certificates, origins }: TlsSetup): string[] {
  return [
    ...certificates,
    ...origins.flatMap(({ authority, client }) => [authority, ...(client === undefined ? [] : [client])]),
  ];
}

function covers({ lists, certificates, origins }: TlsSetup, needs: TlsNeeds): boolean {
  return (
    lists >= Math.max(MIN_LISTS, needs.lists.length) &&
    needs.certificates.every(({ name }) => certificates.includes(name)) &&
    needs.origins.every(({ name }) => origins.some((origin) => origin.name === name))
  );
}

function chooseSetup({ lists, certificates, origins, spareOrigins }: TlsNeeds): TlsSetup {
  const all = new Map([...spareOrigins, ...origins].map((origin) => [origin.name, origin]));
  return {
    // Leave spare lists, so that the next further certificate does not replace the process again.
    lists: Math.max(MIN_LISTS, 2 * lists.length),
    certificates: certificates.map(({ name }) => name),
    origins: Array.from(all.values(), ({ name, authority, client }) => ({
      name,
      authority: authority.name,
      ...(client !== undefined && { client: client.name }),
    })),
  };
}
