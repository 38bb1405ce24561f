/**
 * `weir adopt` switches a Compose project from Docker's bridge driver to weir: it adds the line `driver: weir` to the
 * project's Compose files, and replaces its networks. One such switch, or its reversal with `--undo`, is a "move". The
 * command exits afterwards, so the agent stores what a later run must know. There are three kinds of records:
 * - An adopted project: its networks on weir, and where each `driver: weir` was written. `--undo` works from this.
 * - A move in progress, with its "journal": the networks, files and containers before and after. If the command is
 *   killed, its next run restores the state before from the journal.
 * - The rule labels that `weir policy suggest` has written into a project's Compose files.
 *
 * `weir status` compares the records with what Docker runs, and warns if a project is back on a bridge, for example.
 */
import type { api } from '../../base/core/index.ts';
import type { Operation, Store } from '../../base/kvstore/index.ts';

const PROJECTS = 'adoption/projects/';
const MOVES = 'adoption/moves/';
const RULES = 'adoption/rules/';

const keyOf = (prefix: string, name: string): string => prefix + encodeURIComponent(name);

/** Stores the written rules of a project, or forgets them if they have no services. */
function rulesOperation(rules: api.WrittenRules): Operation {
  const key = keyOf(RULES, rules.project);
  return rules.services.length === 0 ? { delete: key } : { put: key, value: rules };
}

export class AdoptionRecords {
  readonly #store: Pick<Store, 'list' | 'apply'>;

  constructor(store: Pick<Store, 'list' | 'apply'>) {
    this.#store = store;
  }

  projects(): Promise<api.AdoptedProject[]> {
    return this.#list(PROJECTS);
  }

  moves(): Promise<api.PendingMove[]> {
    return this.#list(MOVES);
  }

  rules(): Promise<api.WrittenRules[]> {
    return this.#list(RULES);
  }

  /**
   * Applies all parts of a change or none. So the write that deletes a move's journal (`end`, the move's ID) also
   * records its projects as `adopted` or `undone`, and a crash cannot lose both. `begin` stores a journal. Durable when
   * it resolves.
   */
  async change({ begin, end, adopted = [], undone, rules }: api.AdoptionChange): Promise<void> {
    const operations: Operation[] = [
      ...(begin === undefined ? [] : [{ put: keyOf(MOVES, begin.id), value: begin }]),
      ...(end === undefined ? [] : [{ delete: keyOf(MOVES, end) }]),
      ...adopted.map((project) => ({ put: keyOf(PROJECTS, project.name), value: project })),
      ...(undone === undefined ? [] : await this.#undo(undone)),
      ...(rules === undefined ? [] : [rulesOperation(rules)]),
    ];
    if (operations.length > 0) await this.#store.apply(operations);
  }

  /**
   * Returns the operations that record a `weir adopt --undo`: they delete the records of `projects`, and remove
   * `networks`, which are bridges again, from the records of the other projects.
   *
   * A record's `files` has one item for each `driver: weir` line that weir has written. If a shared network stays on
   * weir, its line stays too. The projects that still use the network take over that item, so that their own undo can
   * remove the line later.
   */
  async #undo({ projects, networks }: NonNullable<api.AdoptionChange['undone']>): Promise<Operation[]> {
    const all = await this.projects();
    const staysOnWeir = (network: string): boolean => !networks.includes(network);
    const linesOfUndone = all.filter(({ name }) => projects.includes(name)).flatMap(({ files }) => files);
    return all.flatMap((project): Operation[] => {
      const key = keyOf(PROJECTS, project.name);
      if (projects.includes(project.name)) return [{ delete: key }, { delete: keyOf(RULES, project.name) }];
      const files = [
        ...project.files,
        ...linesOfUndone.filter(({ network }) => project.networks.includes(network)),
      ];
      const value = {
        ...project,
        networks: project.networks.filter(staysOnWeir),
        files: files.filter(({ network }) => staysOnWeir(network)),
      };
      return [{ put: key, value }];
    });
  }

  async #list<Value>(prefix: string): Promise<Value[]> {
    return (await this.#store.list(prefix)).map(({ value }) => value as Value);
  }
}
