/** Takes note of what the resolver has done: keeps the addresses that it has allowed, and turns its queries into flows. */
import { Listeners } from '../../../base/core/index.ts';
import { RESERVED } from '../../../base/identity/index.ts';
import { DropReason } from '../../../bpf/index.ts';
import type { Datapath, Endpoint } from '../../../network/datapath/index.ts';
import type { FlowEvent } from '../../../observe/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import { orIgnore } from '../proxy/name-rules.ts';
import type { LoggedAnswer, LoggedQuery, LogRecord } from '../resolver/protocol.ts';
import { type DeniedQuery, deniedQueryEvent, refusedAnswerEvent } from '../rules/denied-query.ts';
import type { DnsRules } from '../rules/dns-rules.ts';
import type { DnsServer } from '../rules/dns-server.ts';
import type { SeenQueries } from '../seen/seen-queries.ts';
import type { LogReader } from './log-reader.ts';

const NS_PER_MS = 1e6;

interface Options {
  datapath: Pick<Datapath, 'endpoints' | 'enforcement'>;
  reader: Pick<LogReader, 'read'>;
  seen: Pick<SeenQueries, 'drain' | 'report'>;
  learnedNames: Pick<LearnedNames, 'add' | 'onAnswer' | 'save'>;
  dnsRules: Pick<DnsRules, 'denier' | 'receivers'>;
  /** Shows a denial in the monitor. */
  publish: (event: Omit<FlowEvent, 'revision'>) => void;
  /** Called with the number of flows that the resolver could not keep. */
  onLost: (count: number) => void;
}

export class Records {
  /** Called about once a second while queries of a client are forwarded to a server. */
  readonly onServerUsed = new Listeners<[client: Endpoint, server: DnsServer, protocol: number]>();
  readonly #options: Options;
  #isReading = false;
  /** The records for flows, until `serve`. Their consumers, such as the review, listen only after the restore. */
  #early: LogRecord[] | undefined = [];

  constructor(options: Options) {
    this.#options = options;
  }

  /** Handles the new records of the log. Never throws, because a later call reads what this one could not. */
  readonly read = (): void => {
    if (this.#isReading) return;
    const { learnedNames, reader, seen } = this.#options;
    this.#isReading = true;
    orIgnore(() =>
      reader.read((records) => {
        seen.drain();
        this.#handleAll(records);
        // On a full disk, the batch must still count as read, or its flows would repeat.
        orIgnore(() => learnedNames.save());
      }),
    );
    this.#isReading = false;
  };

  /** Reports the queries so far, and from now on each when it is read. */
  serve(): void {
    const early = this.#early ?? [];
    this.#early = undefined;
    this.#handleAll(early);
  }

  #handleAll(records: readonly LogRecord[]): void {
    // The wall time at which the monotonic clock started.
    const boot = Date.now() - Number(process.hrtime.bigint()) / NS_PER_MS;
    for (const record of records) {
      if (this.#early !== undefined && record.type !== 'learned') this.#early.push(record);
      else orIgnore(() => this.#handle(record, boot));
    }
  }

  #handle(record: LogRecord, boot: number): void {
    const { datapath, dnsRules, onLost, publish, seen } = this.#options;
    if (record.type === 'lost') return onLost(record.count);
    if (record.type === 'learned') return this.#learn(record);
    if (record.type === 'answered') {
      const { time, ends, dns, isOfDocker } = record;
      return seen.report(
        { ...ends, dns, time: Math.round(boot + time / NS_PER_MS), monotonicTime: BigInt(time) },
        isOfDocker,
      );
    }
    const endpoint = datapath.endpoints.withAddress(
      record.type === 'blocked' ? record.ends.client.address : record.client,
    );
    if (endpoint === undefined) return;
    if (record.type === 'forwarded') return this.#reportUse(record, endpoint);
    if (record.type === 'denied') {
      const { rule, isListed, isAudited } = record;
      return this.#deny(record, endpoint, {
        rule,
        isAudited,
        ...dnsRules.denier(endpoint, record, isListed && rule === 0),
      });
    }
    const { name, list: blockList, time, ends } = record;
    const client = { ...ends.client, protocol: ends.protocol, endpoint };
    const server = { ...ends.server, identity: RESERVED.world };
    const event = deniedQueryEvent({ name, direction: 'egress', isAudited: false, client, server });
    publish({ ...event, time: BigInt(time), reason: DropReason.DROP_BLOCKED_DOMAIN, blockList });
  }

  /** Keeps the addresses of an answer, and reports the first one that a limit keeps out. */
  #learn({ container, number, identity, client, name, addresses, ttl, written }: LoggedAnswer): void {
    const { datapath, learnedNames, publish } = this.#options;
    const [refused] = learnedNames.add(name, addresses, ttl, container);
    for (const [address, peer] of written)
      datapath.enforcement.named.confirm(container, { address, container: number, subject: identity }, peer);
    void learnedNames.onAnswer.emit(name);
    const endpoint = refused && datapath.endpoints.withAddress(client);
    if (refused && endpoint)
      publish(refusedAnswerEvent({ name, address: refused, client: { address: client, endpoint } }));
  }

  /** Reports a forwarded query, also as denied if a server in audit mode would do that. The datapath sees only the host. */
  #reportUse(query: LoggedQuery, endpoint: Endpoint): void {
    for (const { server, isAudited } of this.#options.dnsRules.receivers(endpoint, query)) {
      this.onServerUsed.emit(endpoint, server, query.protocol);
      if (isAudited)
        this.#deny(query, endpoint, {
          direction: 'ingress',
          isAudited,
          server: { ...server, identity: server.peer.id },
        });
    }
  }

  #deny(
    { name, client, port, protocol, time }: LoggedQuery,
    endpoint: Endpoint,
    denial: Omit<DeniedQuery, 'name' | 'client'>,
  ): void {
    const event = deniedQueryEvent({
      ...denial,
      name,
      client: { address: client, port, protocol, endpoint },
    });
    this.#options.publish({ ...event, time: BigInt(time) });
  }
}
