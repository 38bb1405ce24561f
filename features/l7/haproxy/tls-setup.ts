/**
 * The listeners and origins in HAProxy's configuration. A new one needs a new process, so those that are no longer used
 * stay until then. A file passes them on to the next agent, which must arrive at the same configuration.
 */
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '../../../base/core/index.ts';
import { readRecords } from '../process-record.ts';
import { workFolder } from '../process.ts';
import type { PemFile } from './pem.ts';

/** So many different certificates can one name have before the process is replaced. */
const MIN_LISTS = 4;

export interface OriginFiles {
  name: string;
  authority: PemFile;
  client?: PemFile;
}

export interface TlsNeeds {
  lists: readonly unknown[];
  /** Those that have a listener for themselves. */
  certificates: PemFile[];
  origins: OriginFiles[];
  /** A new process gets them too, because the first site would need them. */
  spareOrigins: OriginFiles[];
}

/** Has the names of files. */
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

  /** Makes the setup cover the needs, and returns whether it has changed. */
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

  /** Returns the setup of a process that runs, unless an agent has ended before it wrote the files. */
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
    lists: Math.max(MIN_LISTS, 2 * lists.length),
    certificates: certificates.map(({ name }) => name),
    origins: Array.from(all.values(), ({ name, authority, client }) => ({
      name,
      authority: authority.name,
      ...(client !== undefined && { client: client.name }),
    })),
  };
}
