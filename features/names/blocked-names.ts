/**
 * Refuses the DNS queries of containers for the domains of `weir block`, whatever their rules allow, and reports each
 * as a dropped flow. features/block has the lists. Every DNS server of the agent calls `refuse` before it applies rules,
 * and `filter` with each response.
 */
import { Listeners } from '../../base/core/index.ts';
import { DropReason } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { isStandardQuery, parseQuestion, readAnswer, refusalResponse } from './proxy/message.ts';
import type { QueryEnds } from './proxy/name-rules.ts';
import { deniedQueryEvent } from './rules/denied-query.ts';

/** Returns the name of the list that blocks a DNS name, if one does. `alias` is the queried name that has led to it. */
type FindList = (name: string, alias?: string) => string | undefined;

interface Options {
  datapath: Pick<Datapath, 'endpoints'>;
  publish: (event: Omit<FlowEvent, 'revision'>) => void;
}

export class BlockedNames {
  /** Called when `isActive` has changed. */
  readonly onChange = new Listeners();
  readonly #options: Options;
  #findList: FindList | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Whether any domain is blocked, so that the agent must see the queries of all containers. */
  get isActive(): boolean {
    return this.#findList !== undefined;
  }

  /** Returns the name of the list that blocks a domain, if one does. */
  listOf(name: string): string | undefined {
    return this.#findList?.(name);
  }

  /** Sets the lookup in the lists; undefined if they have no domain. */
  use(findList: FindList | undefined): void {
    const wasActive = this.isActive;
    this.#findList = findList;
    if (this.isActive !== wasActive) this.onChange.emit();
  }

  /**
   * Returns the response to a query for a blocked name, else undefined. It is NXDOMAIN, because a client would try its
   * next server after REFUSED. `isLocal` says whether a container or a service has the name, which no list blocks.
   */
  refuse(query: Buffer, ends: QueryEnds, isLocal?: () => boolean): Buffer | undefined {
    if (this.#findList === undefined || !this.#appliesTo(ends)) return undefined;
    const question = parseQuestion(query);
    // A server may read a name that weir cannot, such as a compressed one.
    if (question === undefined) return isStandardQuery(query) ? refusalResponse(query) : undefined;
    const blockList = this.#findList(question.name);
    if (blockList === undefined || isLocal?.() === true) return undefined;
    this.#report(question.name, blockList, ends);
    return refusalResponse(query, question.end, 'nameError');
  }

  /**
   * Returns a server's response, or NXDOMAIN in its place if the name is an alias (CNAME) of a blocked one. Trackers hide
   * behind such aliases in the domains of their customers.
   */
  filter(response: Buffer, ends: QueryEnds): Buffer {
    const question = this.#findList && parseQuestion(response);
    if (question === undefined || !this.#appliesTo(ends)) return response;
    for (const { name } of readAnswer(response, question).targets) {
      const blockList = this.#findList?.(name, question.name);
      if (blockList === undefined) continue;
      this.#report(name, blockList, ends);
      return refusalResponse(response.subarray(0, question.end), question.end, 'nameError');
    }
    return response;
  }

  /** Only pods with DNS rules send their queries to the agent, and lists must not apply to some pods only. */
  #appliesTo({ client }: QueryEnds): boolean {
    return this.#options.datapath.endpoints.withAddress(client.address)?.owner?.isPod !== true;
  }

  #report(name: string, blockList: string, { client, server, protocol }: QueryEnds): void {
    const endpoint = this.#options.datapath.endpoints.withAddress(client.address);
    if (endpoint === undefined) return;
    const event = deniedQueryEvent({
      name,
      direction: 'egress',
      isAudited: false,
      client: { ...client, protocol, endpoint },
      server: { ...server, identity: RESERVED.world },
    });
    this.#options.publish({ ...event, reason: DropReason.DROP_BLOCKED_DOMAIN, blockList });
  }
}
