/**
 * Refuses the DNS queries of containers for the domains of `weir block`, whatever their rules allow. Every DNS server of the
 * resolver calls `refuse` before it applies rules, and `filter` with each response.
 */
import { isStandardQuery, parseQuestion, readAnswer, refusalResponse } from '../proxy/message.ts';
import type { QueryEnds } from '../proxy/name-rules.ts';

interface Options {
  isActive: () => boolean;
  /** Returns the name of the list that blocks a DNS name, if one does. `alias` is the queried name that has led to it. */
  findList: (name: string, alias?: string) => string | undefined;
  isPod: (client: string) => boolean;
  onBlocked: (name: string, list: string, ends: QueryEnds) => void;
}

export class BlockedQueries {
  readonly #options: Options;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Whether any domain is blocked. */
  get isActive(): boolean {
    return this.#options.isActive();
  }

  /**
   * Returns the response to a query for a blocked name, else undefined. It is NXDOMAIN, because a client would try its
   * next server after REFUSED. `isLocal` says whether a container or a service has the name, which no list blocks.
   */
  refuse(query: Buffer, ends: QueryEnds, isLocal?: () => boolean): Buffer | undefined {
    if (!this.#appliesTo(ends)) return undefined;
    const question = parseQuestion(query);
    // A server may read a name that weir cannot, such as a compressed one.
    if (question === undefined) return isStandardQuery(query) ? refusalResponse(query) : undefined;
    const blockList = this.#options.findList(question.name);
    if (blockList === undefined || isLocal?.() === true) return undefined;
    this.#options.onBlocked(question.name, blockList, ends);
    return refusalResponse(query, question.end, 'nameError');
  }

  /**
   * Returns a server's response, or NXDOMAIN in its place if the name is an alias (CNAME) of a blocked one. Trackers hide
   * behind such aliases in the domains of their customers.
   */
  filter(response: Buffer, ends: QueryEnds): Buffer {
    const question = this.#appliesTo(ends) ? parseQuestion(response) : undefined;
    if (question === undefined) return response;
    for (const { name } of readAnswer(response, question).targets) {
      const blockList = this.#options.findList(name, question.name);
      if (blockList === undefined) continue;
      this.#options.onBlocked(name, blockList, ends);
      return refusalResponse(response.subarray(0, question.end), question.end, 'nameError');
    }
    return response;
  }

  /** Only pods with DNS rules send their queries to the resolver, and lists must not apply to some pods only. */
  #appliesTo({ client }: QueryEnds): boolean {
    return this.isActive && !this.#options.isPod(client.address);
  }
}
