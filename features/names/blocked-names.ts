/**
 * Refuses the DNS queries of containers for the domains of `weir block`, whatever their rules allow, and reports each
 * as a dropped flow. features/block has the lists. Every DNS server of the agent calls `refuse` before it applies rules.
 */
import { Listeners } from '../../base/core/index.ts';
import { DropReason } from '../../bpf/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { FlowEvent } from '../../observe/index.ts';
import { parseQuestion, refusalResponse } from './proxy/message.ts';
import type { QueryEnds } from './proxy/name-rules.ts';
import { deniedQueryEvent } from './rules/denied-query.ts';

/** Returns the name of the list that blocks a DNS name, if one does. */
type FindList = (name: string) => string | undefined;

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
  refuse(
    query: Buffer,
    { client, server, protocol }: QueryEnds,
    isLocal?: () => boolean,
  ): Buffer | undefined {
    const question = this.#findList && parseQuestion(query);
    const blockList = question && this.#findList?.(question.name);
    if (question === undefined || blockList === undefined || isLocal?.() === true) return undefined;
    const endpoint = this.#options.datapath.endpoints.withAddress(client.address);
    // Only pods with DNS rules get here, and lists must not apply to some pods only.
    if (endpoint?.owner?.isPod === true) return undefined;
    if (endpoint !== undefined) {
      const event = deniedQueryEvent({
        name: question.name,
        direction: 'egress',
        isAudited: false,
        client: { ...client, protocol, endpoint },
        server: { ...server, identity: RESERVED.world },
      });
      this.#options.publish({ ...event, reason: DropReason.DROP_BLOCKED_DOMAIN, blockList });
    }
    return refusalResponse(query, question.end, 'nameError');
  }
}
