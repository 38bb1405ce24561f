/** Builds the resolver's servers, and keeps them in step with the agent's items. */
import { closeSync } from 'node:fs';
import { lookUpName, RedirectSockets } from '../../../network/datapath/index.ts';
import { DomainSet } from '../blocked/domain-set.ts';
import { findBlocker } from '../blocked/matching.ts';
import { BlockedQueries } from '../blocked/refusals.ts';
import { describeResponse } from '../proxy/describe.ts';
import { Clients } from './clients.ts';
import type { Controlled } from './control-server.ts';
import { DockerServer } from './docker-server.ts';
import type { LogWriter } from './log-writer.ts';
import { INHERITED, type Kind } from './protocol.ts';
import { RedirectServer } from './redirect-server.ts';
import type { ServerParts } from './server-parts.ts';
import { ResolverState } from './state.ts';

type Options = Pick<ServerParts, 'maps' | 'ownSockets' | 'ask'> & {
  writer: Pick<LogWriter, 'add' | 'noteRead'>;
};

const now = (): number => Number(process.hrtime.bigint());

export class Servers implements Controlled {
  readonly #writer: Options['writer'];
  readonly #parts: ServerParts;
  readonly #redirect: RedirectServer;
  readonly #docker = new Map<string, DockerServer>();
  readonly #namespaces = new Map<string, number>();
  readonly #domains = new Map<string, Pick<DomainSet, 'named'>>();

  constructor({ writer, ...options }: Options) {
    const { maps, ask } = options;
    const state = new ResolverState();
    const log = writer.add.bind(writer);
    const base = { state, named: maps.named, log, ask };
    const clients = new Clients(base);
    this.#writer = writer;
    this.#parts = {
      ...options,
      ...base,
      clients,
      redirect: new RedirectSockets(maps, `/proc/self/fd/${INHERITED.namespace}`),
      blocked: new BlockedQueries({
        isActive: () => this.#domains.size > 0,
        findList: (name, alias) => findBlocker(this.#domains, name, alias)?.list,
        isPod: (client) => clients.at(client)?.client.isPod === true,
        onBlocked: (name, list, ends) => log({ type: 'blocked', time: now(), ends, name, list }),
      }),
      namespaceOf: (key = '') =>
        this.#namespaces.has(key) ? `/proc/self/fd/${this.#namespaces.get(key)}` : undefined,
      namesOf: (client) => (name) => {
        const { groups = [], isPod = false } = client() ?? {};
        return lookUpName(maps.name, name, { groups, isPod, hasMesh: state.host.hasMesh });
      },
      report: (response, ends, isOfDocker = false) => {
        const dns = describeResponse(response);
        if (dns !== undefined) log({ type: 'answered', time: now(), ends, dns, isOfDocker });
      },
    };
    this.#redirect = new RedirectServer(this.#parts);
  }

  list(): [Kind, string][] {
    return this.#parts.state.list();
  }

  set(kind: Kind, key: string, value: unknown, descriptors: number[]): void {
    this.#parts.state.set(kind, key, value);
    this.#follow[kind]?.(key, descriptors);
  }

  delete(kind: Kind, key: string): void {
    this.set(kind, key, undefined, []);
  }

  forgetReplies(keys?: ReadonlySet<string>): void {
    for (const { remote } of this.#docker.values()) remote.forget(keys);
  }

  noteRead(): void {
    this.#writer.noteRead();
    for (const { answers } of this.#parts.clients.all()) answers.noteRead();
  }

  /** What to do after an item was set or deleted. */
  readonly #follow: Partial<Record<Kind, (key: string, descriptors: number[]) => void>> = {
    domains: (list) => {
      const table = this.#parts.state.get('domains', list);
      if (table === undefined) this.#domains.delete(list);
      else this.#domains.set(list, DomainSet.fromTable(table));
    },
    subject: (identity) => {
      for (const rules of this.#parts.clients.all())
        if (String(rules.client.identity) === identity) rules.forget();
    },
    namespace: (key, [fd]) => {
      const former = this.#namespaces.get(key);
      if (former !== undefined) closeSync(former);
      if (fd === undefined) this.#namespaces.delete(key);
      else this.#namespaces.set(key, fd);
    },
    client: (key) => {
      this.#parts.clients.set(key, this.#parts.state.get('client', key));
      this.#redirect.gateways.closeEnded();
    },
    served: (key) => {
      const [served, server] = [this.#parts.state.get('served', key), this.#docker.get(key)];
      if (served === undefined) {
        server?.close();
        this.#docker.delete(key);
      } else if (server === undefined) this.#docker.set(key, new DockerServer(this.#parts, key, served));
      else server.update(served);
    },
    listener: (key, [fd]) => this.#docker.get(key)?.listen(fd),
    datagrams: (key, [fd]) => this.#docker.get(key)?.receive(fd),
    redirect: (family, descriptors) => {
      if (descriptors.length > 0) this.#redirect.serve(family === '4' ? 4 : 6, descriptors);
    },
  };
}
