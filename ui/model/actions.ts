/**
 * The changes that a user can make on the page. Each calls the route of its command, and resolves to a sentence on what
 * has happened, with a function that undoes it.
 */
import type { api } from '../../base/core/index.ts';

export const HOUR_SECONDS = 3600;

export interface Done {
  text: string;
  /** What is incomplete, such as a host that has not confirmed the change. */
  warnings: string[];
  undo?: () => Promise<Done>;
}

const RESULTS = {
  learn: 'Learning',
  auto: 'Protecting automatically',
  trial: 'In trial',
  enforce: 'Enforced',
  add: 'Added',
  remove: 'Removed',
  off: 'No longer protected',
};

type Post = <T>(path: string, body: object) => Promise<T>;

const behindText = ({ behind }: { behind?: api.HostsBehind }): string[] =>
  behind === undefined ? [] : [`Earlier rules may still apply on ${behind.join(', ')}.`];

export const isEmptyChange = ({ scopes, added, removed }: api.ProtectionChange): boolean =>
  scopes.length + added.length + removed.length === 0;

export function entryTitle({ client, server, port }: api.ReviewEntry): string {
  return `${client} → ${server} ${port}`.trim();
}

export class Actions {
  readonly #post: Post;

  constructor(post: Post) {
    this.#post = post;
  }

  /** Works like `weir review --allow` or `--deny`. */
  async decide(entry: api.ReviewEntry, action: 'allow' | 'deny', seconds?: number): Promise<Done> {
    const body = { action, ids: [entry.id], ...(seconds && { seconds }) };
    const change = await this.#post<api.ProtectionChange>('v1/review', body);
    return {
      text: `${action === 'allow' ? 'Allowed' : 'Denied'}${seconds ? ' for an hour' : ''}: ${entryTitle(entry)}`,
      warnings: behindText(change),
      undo: () => this.undoDecision(entry.id),
    };
  }

  /** Works like `weir review --allow` with `--width`, or with the ID of a group. */
  async decideWidely(
    decision: Pick<api.ReviewDecision, 'action' | 'width'>,
    id: string,
    what: string,
  ): Promise<Done> {
    const change = await this.#post<api.ProtectionChange>('v1/review', { ...decision, ids: [id] });
    const text = `${decision.action === 'allow' ? 'Allowed' : 'Denied'}: ${what}`;
    return { text, warnings: behindText(change), undo: () => this.undoDecision(id) };
  }

  async undoDecision(id: string, unblocked: string[] = []): Promise<Done> {
    const change = await this.#post<api.ProtectionChange>('v1/review', { action: 'undo', ids: [id] });
    const { warnings = [] } = unblocked.length > 0 ? await this.#editBlocks({ delete: unblocked }) : {};
    return { text: 'The decision is undone.', warnings: [...behindText(change), ...warnings] };
  }

  /** Works like `weir block add --all-hosts`. A domain that was on the list before stays there after an undo. */
  async block(domain: string): Promise<Done> {
    const { added, warnings } = await this.#editBlocks({ add: [domain] });
    if (added === 0) return { text: `${domain} was already blocked.`, warnings };
    return { text: `Blocked for all containers: ${domain}`, warnings, undo: () => this.unblock(domain) };
  }

  async unblock(entry: string): Promise<Done> {
    const { warnings } = await this.#editBlocks({ delete: [entry] });
    return { text: `Removed from the block list: ${entry}`, warnings };
  }

  /** A block only stops lookups, and the client already has the address. So its connection is denied too. */
  async blockAndDeny(entry: api.ReviewEntry): Promise<Done> {
    const denied = await this.decide(entry, 'deny');
    const blocked = await this.block(entry.server).catch((error: Error) => ({
      ...denied,
      warnings: [`${entry.server} is not blocked for other containers: ${error.message}`],
      undo: undefined,
    }));
    const undo = async (): Promise<Done> => {
      const steps = [await blocked.undo?.(), await denied.undo!()];
      return {
        text: `Undone: ${entryTitle(entry)}`,
        warnings: steps.flatMap((step) => step?.warnings ?? []),
      };
    };
    return { text: blocked.text, warnings: [...denied.warnings, ...blocked.warnings], undo };
  }

  /** Works like `weir cut`. */
  async cut(containers: string[]): Promise<Done> {
    const { names, problems, notes } = await this.#post<api.CutResult>('v1/cuts', { containers });
    return {
      text: problems.length === 0 ? `Cut off: ${names.join(', ')}` : 'The cut is stored, but incomplete.',
      warnings: [...problems, ...notes],
      undo: () => this.uncut(containers),
    };
  }

  async uncut(containers: string[]): Promise<Done> {
    const { problems, notes } = await this.#post<api.CutResult>('v1/cuts', { containers, undo: true });
    return { text: `Connected again: ${containers.join(', ')}`, warnings: [...problems, ...notes] };
  }

  /** Returns what `protect` would change. */
  plan(request: api.ProtectionRequest): Promise<api.ProtectionChange> {
    return this.#post('v1/protection', { ...request, dryRun: true });
  }

  /** Works like `weir protect`. It first turns on the rules on Docker's bridges of these hosts. */
  async protect(request: api.ProtectionRequest, bridgeHosts: readonly string[] = []): Promise<Done> {
    const states = await Promise.all(
      bridgeHosts.map((node) => this.#post<api.Bridges>('v1/bridges', { on: true, node })),
    );
    const cutOff = states
      .flatMap((state) => state.cutOff)
      .map(({ name, reason }) => `${name} is cut off: ${reason}`);
    const change = await this.#post<api.ProtectionChange>('v1/protection', request);
    // The dialog has shown the notes of a plan.
    const warnings = [...cutOff, ...(request.only ? [] : change.notes), ...behindText(change)];
    if (isEmptyChange(change)) return { text: 'Nothing has changed.', warnings };
    const names = request.names?.join(', ') ?? 'all containers';
    const text = request.action === 'apply' ? 'The file is applied.' : `${RESULTS[request.action]}: ${names}`;
    return { text, warnings, undo: () => this.undoRevision(change.revision) };
  }

  /** Works like `weir policy revert`. The agent refuses it once a later revision is in force. */
  async undoRevision(revision: number): Promise<Done> {
    const change = await this.#post<api.PolicyRevert>('v1/policy/revert', { revision: revision - 1 });
    return { text: `Revision ${revision} of the rules is undone.`, warnings: behindText(change) };
  }

  async #editBlocks(edit: api.BlockEdit): Promise<{ added: number; warnings: string[] }> {
    const { added, warnings, otherHosts = [] } = await this.#post<api.BlockChange>('v1/block/manual', edit);
    const silent = otherHosts.filter(({ state }) => state === 'unconfirmed');
    const ofHosts = silent.map(
      ({ node, messages }) => `Host ${node} has not confirmed it: ${messages.join('; ')}`,
    );
    return { added, warnings: [...warnings, ...ofHosts] };
  }
}
