/**
 * Assembles the agent's side of the resolver, the process that answers the DNS queries of containers (resolver/). The agent
 * tells it everything in advance (publisher.ts), and reads afterwards what it has done (records.ts).
 */
import { Listeners, type Log, type Task } from '../../../base/core/index.ts';
import { RESOLVER_MAPS } from '../../../bpf/index.ts';
import { DockerResolvers, type Endpoint, type RequestRedirect } from '../../../network/datapath/index.ts';
import type { BlockedNames } from '../blocked/blocked-names.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { NamesOptions } from '../options.ts';
import { Replicas } from '../replicas.ts';
import {
  namespaceOfResolver,
  resolverProcess,
  type ResolverProcessOptions,
} from '../resolver/resolver-process.ts';
import type { DnsRules } from '../rules/dns-rules.ts';
import type { ProxiedNames } from '../rules/proxied-names.ts';
import { ResolverLink } from './link.ts';
import { Publisher } from './publisher.ts';
import { Redirection } from './redirection.ts';
import { reply } from './replies.ts';

interface Options extends NamesOptions, Pick<ResolverProcessOptions, 'onGap'> {
  /** The folder of the process. */
  folder: string;
  blockedNames: BlockedNames;
  dnsRules: DnsRules;
  learnedNames: LearnedNames;
  proxiedNames: ProxiedNames | undefined;
  redirect: Pick<RequestRedirect, 'loading'>;
  /** Returns the servers that Docker queries from the host for a container. */
  hostServersOf: (endpoint: Endpoint) => readonly string[];
  readLog: () => void;
  log: Log;
}

export class ResolverControl {
  readonly link: ResolverLink;
  readonly publisher: Publisher;
  readonly resolvers: DockerResolvers;
  readonly replicas: Replicas;
  /** Called when the resolver may lack the name of a container. */
  readonly onUnknownName = new Listeners();
  /** Returns why the resolver does not run, or that it has been restarted recently. */
  readonly problem: () => string | undefined;
  readonly #options: Options;
  readonly #redirection: Redirection;
  #task: Task | undefined;

  constructor(options: Options) {
    const { datapath, folder } = (this.#options = options);
    const { maps, resolverPins } = datapath.object;
    this.resolvers = new DockerResolvers(maps, resolverPins);
    this.replicas = new Replicas(options);
    const process = resolverProcess({
      ...options,
      inherited: () => ({
        namespace: this.#redirection.namespace,
        ownSockets: this.resolvers.ownSockets,
        maps: RESOLVER_MAPS.map((name) => datapath.object.map(name)),
      }),
    });
    this.problem = () => process.problem;
    const isRunning = namespaceOfResolver(folder) !== undefined;
    this.link = new ResolverLink({
      ...options,
      process,
      isRunning,
      reply: (question) => reply({ ...options, ...this.#parts }, question),
    });
    const { items } = this.link;
    const onReplaced = (): void => {
      items.keep('redirect', new Set());
      this.#wake();
    };
    this.#redirection = new Redirection({ ...options, onReplaced });
    const holdSockets = (): void => this.#redirection.holdSockets(items);
    this.publisher = new Publisher({ ...options, link: this.link, holdSockets, wake: this.#wake }, isRunning);
    this.#follow();
  }

  /** Sets the first items. Call `link.serve` when those of the served containers are set too. */
  async serve(): Promise<void> {
    await this.#redirection.open(namespaceOfResolver(this.#options.folder));
    const run = (): number | undefined => this.publisher.update();
    this.#task = this.#options.supervisor.start({
      name: 'update the rules of the resolver',
      run,
      maxRetryMs: 1000,
      isVital: true,
    });
    this.flush();
  }

  /** Sends the changes so far at once. */
  flush(): void {
    try {
      if (this.#task !== undefined) this.publisher.update();
    } catch {
      this.#wake(); // The task retries, and reports the error.
    }
  }

  /** Resolves when the resolver applies the current rules. Never rejects. */
  settled(): Promise<void> {
    this.flush();
    return this.link.settled();
  }

  /** Leaves the resolver running. */
  async close(): Promise<void> {
    await this.#task?.stop();
    this.#task = undefined;
    await this.link.close();
    await this.#redirection.close();
    this.resolvers.close();
  }

  get #parts(): Pick<ResolverControl, 'onUnknownName' | 'publisher' | 'replicas'> {
    return { onUnknownName: this.onUnknownName, publisher: this.publisher, replicas: this.replicas };
  }

  readonly #wake = (): void => this.#task?.wake();

  #follow(): void {
    const { blockedNames, datapath, nameMap } = this.#options;
    const { enforcement, endpoints } = datapath;
    for (const event of [enforcement.onApplied, enforcement.onDeclared, nameMap.onChange, this.link.onLost])
      event.add(() => (this.publisher.noteChange(), this.#wake()));
    blockedNames.onChange.add(() => (this.publisher.noteChange(), this.settled()));
    endpoints.onChange.add((endpoint) => (this.publisher.noteEndpoint(endpoint), this.#wake()));
    nameMap.onRemoteName.add((name) => this.link.outdate(name));
    // A replica on this host may have ended, or have another name.
    endpoints.onChange.add(({ addresses }) => {
      for (const address of addresses) this.link.outdate(address);
    });
    enforcement.onNamedPeer.add((subject) => {
      for (const endpoint of endpoints.withIdentity([subject])) this.publisher.noteEndpoint(endpoint);
      this.#wake();
    });
    // The container may send its first query at once.
    datapath.onActivated.add(async () => this.flush());
  }
}
