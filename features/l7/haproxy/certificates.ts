/** Keeps certificates in files, for the next start of HAProxy, and those of lists also in the running process. */
import { readdirSync, rmSync } from 'node:fs';
import { type ProxyFiles, SHARED } from '../process.ts';
import type { Control } from './control.ts';
import type { PemFile } from './pem.ts';
import type { SitePlan } from './site-plan.ts';
import { slotListName, TERMINATING_SLOTS } from './terminating.ts';
import { filesIn, listName, type TlsSetup } from './tls-setup.ts';

/** HAProxy cannot delete the first certificate of a list. So that is a copy, for a name that no client sends. */
const FIRST = { file: 'first.pem', name: 'first.invalid' };

interface Entry {
  name: string;
  file: PemFile;
}

/** The entries of a list, by the name of their file. */
type Entries = Map<string, Entry>;
/** The names of the files in each list. */
type Loaded = Map<string, Set<string>>;

export class Certificates {
  /** By the name of their list. */
  #wanted = new Map<string, Entries>();
  /** The files that must stay, beside those of lists. */
  #kept = new Set<string>();
  #files: Set<string> | undefined;
  /** The text of the copy, which must not keep a key that is gone. */
  #first: string | undefined;
  /** The text of each list's file. */
  readonly #written = new Map<string, string>();
  /** What a process has, if that is known. */
  #loaded: { pid: number | undefined; lists: Loaded } | undefined;

  forget(): void {
    this.#files = this.#loaded = undefined;
    this.#written.clear();
  }

  write(process: ProxyFiles, plan: SitePlan, setup: TlsSetup): void {
    this.#files ??= new Set(readdirSync(process.path('')).filter((name) => name.endsWith('.pem')));
    this.#kept = new Set(filesIn(setup));
    const origins = [...plan.origins, ...plan.spareOrigins].flatMap(({ authority, client }) => [
      authority,
      client,
    ]);
    for (const file of [...plan.certificates, ...origins])
      if (file !== undefined && this.#kept.has(file.name)) this.#save(process, file);
    this.#wanted = new Map();
    for (let at = 0; at < setup.lists; at++)
      this.#wanted.set(listName(at), certificateEntries(plan.lists[at]));
    for (const slot of TERMINATING_SLOTS)
      this.#wanted.set(slotListName(slot), certificateEntries(plan.slotLists.get(slot)));
    this.#writeLists(process);
  }

  async add(process: ProxyFiles, control: Control): Promise<void> {
    await this.#change(process, control, async (lists) => {
      for (const [list, loaded] of lists) {
        for (const [name, entry] of this.#wanted.get(list) ?? []) {
          if (loaded.has(name)) continue;
          if (![...lists.values()].some((other) => other.has(name))) await load(control, entry.file);
          await control.expect(
            `add ssl crt-list ${SHARED}/${list} <<\n${certificateLine(entry)}\n`,
            /Success/,
          );
          loaded.add(name);
        }
      }
    });
  }

  /** Deletes the certificates that are no longer needed, and their files. */
  async removeOthers(process: ProxyFiles, control: Control): Promise<void> {
    await this.#change(process, control, async (lists) => {
      for (const [list, loaded] of lists) {
        for (const name of loaded) {
          if (this.#wanted.get(list)?.has(name) === true || name === FIRST.file) continue;
          await control.expect(`del ssl crt-list ${SHARED}/${list} ${SHARED}/${name}`, /deleted/);
          await control.ask(`del ssl cert ${SHARED}/${name}`); // fails while another list has it
          loaded.delete(name);
        }
      }
    });
    const wanted = [...this.#wanted.values()];
    for (const name of this.#files ?? []) {
      if (this.#kept.has(name) || wanted.some((entries) => entries.has(name))) continue;
      rmSync(process.path(name), { force: true });
      this.#files?.delete(name);
    }
  }

  #writeLists(process: ProxyFiles): void {
    const first = this.#wanted.get(listName(0))?.get(FIRST.file)?.file.text;
    if (first !== undefined && first !== this.#first) this.#files?.delete(FIRST.file);
    this.#first = first;
    for (const [list, entries] of this.#wanted) {
      for (const { file } of entries.values()) this.#save(process, file);
      const text = Array.from(entries.values(), (entry) => `${certificateLine(entry)}\n`).join('');
      if (this.#written.get(list) !== text) process.write(list, text);
      this.#written.set(list, text);
    }
  }

  #save(process: ProxyFiles, { name, text }: PemFile): void {
    if (this.#files?.has(name) !== true) process.write(name, text);
    this.#files?.add(name);
  }

  async #change({ pid }: ProxyFiles, control: Control, run: (lists: Loaded) => Promise<void>): Promise<void> {
    const known = this.#loaded?.pid === pid ? this.#loaded?.lists : undefined;
    const lists: Loaded = new Map();
    this.#loaded = undefined; // after an error, the process is asked again
    for (const list of this.#wanted.keys())
      lists.set(list, known?.get(list) ?? (await listFiles(control, `${SHARED}/${list}`)));
    await run(lists);
    this.#loaded = { pid, lists };
  }
}

function certificateEntries(list: ReadonlyMap<string, PemFile> = new Map()): Entries {
  const entries: Entries = new Map();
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

async function listFiles(control: Control, list: string): Promise<Set<string>> {
  const lines = await control.expect(`show ssl crt-list ${list}`, /^# /);
  return new Set(lines.match(/\w+\.pem/g));
}

async function load(control: Control, { name, text }: PemFile): Promise<void> {
  const path = `${SHARED}/${name}`;
  await control.expect(`new ssl cert ${path}`, /^New empty|already exists/);
  const set = (): Promise<string> => control.expect(`set ssl cert ${path} <<\n${text}`, /^Transaction/);
  await set().catch(async () => {
    // an agent that has ended may have left its transaction open
    const [, open] = /^\*(\S+)/m.exec(await control.ask('show ssl cert')) ?? [];
    if (open !== undefined) await control.ask(`abort ssl cert ${open}`);
    await set();
  });
  await control.expect(`commit ssl cert ${path}`, /Success/);
}
