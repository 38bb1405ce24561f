/** Keeps certificates in files, for the next start of HAProxy, and those of lists also in the running process. */
import { readdirSync, rmSync } from 'node:fs';
import { type ProxyProcess, SHARED } from '../process.ts';
import { SOCKET } from './config.ts';
import { ask, expect } from './control.ts';
import type { PemFile } from './pem.ts';
import type { SitePlan } from './site-plan.ts';
import { filesIn, listName, type TlsSetup } from './tls-setup.ts';

/** HAProxy cannot delete the first certificate of a list. So that is a copy, for a name that no client sends. */
const FIRST = { file: 'first.pem', name: 'first.invalid' };

interface Entry {
  name: string;
  file: PemFile;
}

export class Certificates {
  /** The entries of each list, by the name of their file. */
  #wanted: Map<string, Entry>[] = [];
  /** The files that must stay, beside those of lists. */
  #kept = new Set<string>();
  #files: Set<string> | undefined;
  /** The text of the copy, which must not keep a key that is gone. */
  #first: string | undefined;
  /** The text of each list's file. */
  #written: string[] = [];
  /** The files in each list of a process, if they are known. */
  #loaded: { pid: number | undefined; lists: Set<string>[] } | undefined;

  forget(): void {
    this.#files = this.#loaded = undefined;
    this.#written = [];
  }

  write(process: ProxyProcess, plan: SitePlan, setup: TlsSetup): void {
    this.#files ??= new Set(readdirSync(process.path('')).filter((name) => name.endsWith('.pem')));
    this.#kept = new Set(filesIn(setup));
    const origins = [...plan.origins, ...plan.spareOrigins].flatMap(({ authority, client }) => [
      authority,
      client,
    ]);
    for (const file of [...plan.certificates, ...origins])
      if (file !== undefined && this.#kept.has(file.name)) this.#save(process, file);
    this.#wanted = Array.from({ length: setup.lists }, (_, at) => certificateEntries(plan.lists[at]));
    this.#writeLists(process);
  }

  async add(process: ProxyProcess): Promise<void> {
    await this.#change(process, async (socket, list, loaded, wanted) => {
      for (const [name, entry] of wanted) {
        if (loaded.has(name)) continue;
        await load(socket, entry.file);
        await expect(socket, `add ssl crt-list ${list} <<\n${certificateLine(entry)}\n`, /Success/);
        loaded.add(name);
      }
    });
  }

  /** Deletes the certificates that are no longer needed, and their files. */
  async removeOthers(process: ProxyProcess): Promise<void> {
    await this.#change(process, async (socket, list, loaded, wanted) => {
      for (const name of loaded) {
        if (wanted.has(name) || name === FIRST.file) continue;
        await expect(socket, `del ssl crt-list ${list} ${SHARED}/${name}`, /deleted/);
        await ask(socket, `del ssl cert ${SHARED}/${name}`); // fails while another list has it
        loaded.delete(name);
      }
    });
    for (const name of this.#files ?? []) {
      if (this.#kept.has(name) || this.#wanted.some((entries) => entries.has(name))) continue;
      rmSync(process.path(name), { force: true });
      this.#files?.delete(name);
    }
  }

  #writeLists(process: ProxyProcess): void {
    const first = this.#wanted[0]?.get(FIRST.file)?.file.text;
    if (first !== undefined && first !== this.#first) this.#files?.delete(FIRST.file);
    this.#first = first;
    for (const [at, entries] of this.#wanted.entries()) {
      for (const { file } of entries.values()) this.#save(process, file);
      const text = Array.from(entries.values(), (entry) => `${certificateLine(entry)}\n`).join('');
      if (this.#written[at] !== text) process.write(listName(at), text);
      this.#written[at] = text;
    }
  }

  #save(process: ProxyProcess, { name, text }: PemFile): void {
    if (this.#files?.has(name) !== true) process.write(name, text);
    this.#files?.add(name);
  }

  async #change(
    process: ProxyProcess,
    run: (socket: string, list: string, loaded: Set<string>, wanted: Map<string, Entry>) => Promise<void>,
  ): Promise<void> {
    const [socket, { pid }] = [process.path(SOCKET), process];
    const known = this.#loaded?.pid === pid ? this.#loaded?.lists : undefined;
    const lists: Set<string>[] = [];
    this.#loaded = undefined; // after an error, the process is asked again
    for (const [at, wanted] of this.#wanted.entries()) {
      const list = `${SHARED}/${listName(at)}`;
      const loaded = known?.[at] ?? (await listFiles(socket, list));
      await run(socket, list, loaded, wanted);
      lists.push(loaded);
    }
    this.#loaded = { pid, lists };
  }
}

function certificateEntries(list: ReadonlyMap<string, PemFile> = new Map()): Map<string, Entry> {
  const entries = new Map<string, Entry>();
  for (const [name, file] of list) {
    if (entries.size === 0)
      entries.set(FIRST.file, { name: FIRST.name, file: { ...file, name: FIRST.file } });
    entries.set(file.name, { name, file });
  }
  return entries;
}

/** Some clients keep the final dot of a name. */
function certificateLine({ name, file }: Entry): string {
  return `${SHARED}/${file.name} ${name} ${name}.`;
}

async function listFiles(socket: string, list: string): Promise<Set<string>> {
  const lines = await expect(socket, `show ssl crt-list ${list}`, /^# /);
  return new Set(lines.match(/\w+\.pem/g));
}

async function load(socket: string, { name, text }: PemFile): Promise<void> {
  const path = `${SHARED}/${name}`;
  await expect(socket, `new ssl cert ${path}`, /^New empty|already exists/);
  const set = (): Promise<string> => expect(socket, `set ssl cert ${path} <<\n${text}`, /^Transaction/);
  await set().catch(async () => {
    // an agent that has ended may have left its transaction open
    const [, open] = /^\*(\S+)/m.exec(await ask(socket, 'show ssl cert')) ?? [];
    if (open !== undefined) await ask(socket, `abort ssl cert ${open}`);
    await set();
  });
  await expect(socket, `commit ssl cert ${path}`, /Success/);
}
