/**
 * Gives HAProxy the certificates that it shows to containers when it intercepts their TLS. Names come and go with DNS
 * answers, and restarting HAProxy would close idle connections. So this file adds and deletes certificates in the
 * running process, and also writes them to files for HAProxy's next start.
 *
 * A "list" is a crt-list: the certificates of one listener, from which HAProxy chooses by server name. All clients
 * share the lists `list0`, `list1` and so on. Some slots also have a list of their own; see terminating.ts.
 *
 * An update calls `write`, then `add`, then changes the maps that lead names to listeners, and then calls
 * `removeOthers`. In this order, no name ever leads to a listener that lacks its certificate.
 */
import { readdirSync, rmSync } from 'node:fs';
import { type ProxyFiles, SHARED } from '../../../base/process/index.ts';
import type { Control } from './control.ts';
import type { PemFile } from './pem.ts';
import type { InterceptionPlan } from './interception-plan.ts';
import { slotListName, TERMINATING_SLOTS } from './terminating.ts';
import { filesIn, listName, type TlsSetup } from './tls-setup.ts';

/**
 * HAProxy cannot delete the first certificate of a crt-list. So each list starts with a placeholder that can stay: a
 * copy of a real certificate, for a name that no client sends.
 */
const FIRST = { file: 'first.pem', name: 'first.invalid' };
/** The slots of the listeners that terminate TLS themselves (terminating.ts), by the name of their list. */
const SLOT_LISTS = new Map(TERMINATING_SLOTS.map((slot) => [slotListName(slot), slot]));

interface Entry {
  name: string;
  file: PemFile;
}

/** The certificates of a list, by server name. */
type Files = ReadonlyMap<string, PemFile>;
const NO_FILES: Files = new Map();
/** The entries of a list, by the name of their file. */
type Entries = Map<string, Entry>;
/** The names of the files in each list. */
type Loaded = Map<string, Set<string>>;

export class Certificates {
  /** The entries that each list should have, by the name of the list. */
  #wanted = new Map<string, Entries>();
  /** The files that must not be deleted although no list has them, because HAProxy's configuration names them. */
  #filesInConfig = new Set<string>();
  /** The names of the PEM files in the working folder; undefined until the folder is read. */
  #files: Set<string> | undefined;
  /** The content of `FIRST.file`. The file is rewritten when this changes, so that it does not keep a deleted key. */
  #firstText: string | undefined;
  /** The lists whose entries in the process may differ from the wanted ones. */
  #changedLists = new Set<string>();
  /** The lists that the process with this ID has loaded; undefined if they are not known. */
  #loaded: { pid: number | undefined; lists: Loaded } | undefined;

  /** Drops what is known about the files and the process, so that the next update reads both again. */
  forget(): void {
    this.#files = this.#loaded = undefined;
    this.#wanted = new Map();
  }

  /**
   * Writes the certificates and lists of `plan` to files, and notes which lists have changed. `setup` says which files
   * HAProxy's configuration names. The running process is not changed.
   */
  write(process: ProxyFiles, plan: InterceptionPlan, setup: TlsSetup): void {
    this.#files ??= new Set(readdirSync(process.path('')).filter((name) => name.endsWith('.pem')));
    this.#filesInConfig = new Set(filesIn(setup));
    const origins = [...plan.origins, ...plan.spareOrigins].flatMap(({ authority, client }) => [
      authority,
      client,
    ]);
    for (const file of [...plan.certificates, ...origins])
      if (file !== undefined && this.#filesInConfig.has(file.name)) this.#save(process, file);
    for (let at = 0; at < setup.lists; at++) this.#writeList(process, listName(at), plan.lists[at]);
    for (const [list, slot] of SLOT_LISTS) this.#writeList(process, list, plan.slotLists.get(slot));
  }

  /**
   * Whether the pending changes concern only the lists of single slots. False if it is unknown what the process has.
   */
  changesOnlySlotLists({ pid }: ProxyFiles): boolean {
    if (this.#loaded === undefined || this.#loaded.pid !== pid) return false;
    return [...this.#changedLists].every((list) => SLOT_LISTS.has(list));
  }

  /** Loads the missing certificates into the running process, and adds them to their lists. */
  async add(process: ProxyFiles, control: Control): Promise<void> {
    await this.#forChangedLists(process, control, async (list, loaded, lists) => {
      for (const [name, entry] of this.#wanted.get(list) ?? []) {
        if (loaded.has(name)) continue;
        if (![...lists.values()].some((other) => other.has(name))) await load(control, entry.file);
        await control.expect(`add ssl crt-list ${SHARED}/${list} <<\n${certificateLine(entry)}\n`, /Success/);
        loaded.add(name);
      }
    });
  }

  /** Deletes the certificates that are no longer needed, and their files. */
  async removeOthers(process: ProxyFiles, control: Control): Promise<void> {
    await this.#forChangedLists(process, control, async (list, loaded) => {
      for (const name of loaded) {
        if (this.#wanted.get(list)?.has(name) === true || name === FIRST.file) continue;
        await control.expect(`del ssl crt-list ${SHARED}/${list} ${SHARED}/${name}`, /deleted/);
        // This fails harmlessly while another list has the certificate.
        await control.ask(`del ssl cert ${SHARED}/${name}`);
        loaded.delete(name);
      }
    });
    this.#changedLists.clear();
    const wanted = [...this.#wanted.values()];
    for (const name of this.#files ?? []) {
      if (this.#filesInConfig.has(name) || wanted.some((entries) => entries.has(name))) continue;
      rmSync(process.path(name), { force: true });
      this.#files?.delete(name);
    }
  }

  #writeList(process: ProxyFiles, list: string, files: Files = NO_FILES): void {
    const known = this.#wanted.get(list);
    if (known !== undefined && hasFiles(known, files)) return;
    const entries = certificateEntries(files);
    if (list === listName(0)) {
      const first = entries.get(FIRST.file)?.file.text;
      if (first !== undefined && first !== this.#firstText) this.#files?.delete(FIRST.file);
      this.#firstText = first;
    }
    for (const { file } of entries.values()) this.#save(process, file);
    process.writeLater(list, () =>
      Array.from(entries.values(), (entry) => `${certificateLine(entry)}\n`).join(''),
    );
    this.#wanted.set(list, entries);
    this.#changedLists.add(list);
  }

  #save(process: ProxyFiles, { name, text }: PemFile): void {
    if (this.#files?.has(name) !== true) process.write(name, text);
    this.#files?.add(name);
  }

  /**
   * Calls `run` for each list that may have changed. `loaded` has the files that the process has in this list, and
   * `run` must keep it up to date. `lists` has the same for all lists.
   */
  async #forChangedLists(
    { pid }: ProxyFiles,
    control: Control,
    run: (list: string, loaded: Set<string>, lists: Loaded) => Promise<void>,
  ): Promise<void> {
    const known = this.#loaded?.pid === pid ? this.#loaded?.lists : undefined;
    const lists: Loaded = known ?? new Map();
    if (known === undefined) this.#changedLists = new Set(this.#wanted.keys());
    this.#loaded = undefined; // After an error, the next call reads the lists from the process again.
    for (const list of this.#changedLists)
      if (!lists.has(list)) lists.set(list, await listFiles(control, `${SHARED}/${list}`));
    for (const list of this.#changedLists) await run(list, lists.get(list)!, lists);
    this.#loaded = { pid, lists };
  }
}

/** Whether the entries of a list are those for these files, in any order. */
function hasFiles(entries: Entries, files: Files): boolean {
  // A list that is not empty has one more entry, `FIRST`.
  if (Math.max(0, entries.size - 1) !== files.size) return false;
  for (const [name, file] of files) if (entries.get(file.name)?.name !== name) return false;
  return true;
}

function certificateEntries(list: Files): Entries {
  const entries: Entries = new Map();
  for (const [name, file] of list) {
    if (entries.size === 0)
      entries.set(FIRST.file, { name: FIRST.name, file: { ...file, name: FIRST.file } });
    entries.set(file.name, { name, file });
  }
  return entries;
}

/** Returns a line of a crt-list. It also has the name with a final dot, which some clients send. */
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
    // An earlier agent may have ended with its transaction still open.
    const [, open] = /^\*(\S+)/m.exec(await control.ask('show ssl cert')) ?? [];
    if (open !== undefined) await control.ask(`abort ssl cert ${open}`);
    await set();
  });
  await control.expect(`commit ssl cert ${path}`, /Success/);
}
