/** Decides which DNS names a container may resolve with which server. */
import { RESERVED } from '../../identity/index.ts';
import { cidrContains, monotonicClock, parseCidr, UserError } from '../../base/index.ts';
import type { Datapath, Endpoint, Owner } from '../../datapath/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import { isResolvable, resolvableNames, trace } from '../../policy/index.ts';
import type { CompiledPolicy, Peer } from '../../policy/index.ts';
import type { NameRules } from '../../proxy/index.ts';
import type { DeniedQuery } from './denied-query.ts';
import type { LearnedNames } from './learned-names.ts';

/** IANA number. The rules are the same for both protocols, as rules for DNS contain both. */
const UDP = 17;
const MAX_CACHED = 10_000;
/** The server can be a container that starts, ends or changes its labels. */
const MAX_AGE_MS = 1000;

export interface DnsRulesOptions {
  datapath: Datapath;
  files: Pick<DockerFiles, 'dnsServers'>;
  learnedNames: LearnedNames;
  /** Called for each query that is not allowed. */
  onDenied: (query: DeniedQuery) => void;
}

/** Valid for a short time, as long as the endpoint exists, and its owner and the policy are the same. */
interface Cached {
  endpoint: Endpoint;
  owner: Owner;
  policy: CompiledPolicy;
  resolvedAt: number;
  rules: NameRules;
}

interface Query extends Omit<Cached, 'resolvedAt' | 'rules'> {
  client: string;
  server: string;
}

export class DnsRules {
  readonly #options: DnsRulesOptions;
  readonly #cache = new Map<string, Cached>();

  constructor(options: DnsRulesOptions) {
    this.#options = options;
  }

  /** Returns undefined if no rule for the container with this address contains DNS names. */
  of(client: string, server: string): NameRules | undefined {
    const { owner, rules } = this.#find(client, server) ?? {};
    return owner && this.#options.datapath.enforcement.hasNames(owner.identity) ? rules : undefined;
  }

  /** Returns the rules for queries that the agent forwards from the host; undefined if the container does not exist. */
  ofForwarded(client: string, server: string): NameRules | undefined {
    return this.#find(client, server)?.rules;
  }

  #find(client: string, server: string): Pick<Cached, 'owner' | 'rules'> | undefined {
    const { endpoints, enforcement } = this.#options.datapath;
    const key = `${client} ${server}`;
    const cached = this.#cache.get(key);
    if (cached !== undefined && this.#isValid(cached)) return cached;
    const endpoint = endpoints.list().find(({ addresses }) => addresses.includes(client));
    const owner = endpoint?.owner;
    if (endpoint === undefined || owner === undefined) return undefined;
    if (this.#cache.size >= MAX_CACHED) this.#cache.clear();
    const subject = { endpoint, owner, policy: enforcement.compiled };
    const rules = this.#resolve({ client, server, ...subject });
    this.#cache.set(key, { ...subject, resolvedAt: monotonicClock.now(), rules });
    return { owner, rules };
  }

  #isValid({ endpoint, owner, policy, resolvedAt }: Cached): boolean {
    const { endpoints, enforcement } = this.#options.datapath;
    return (
      monotonicClock.now() - resolvedAt < MAX_AGE_MS &&
      endpoints.get(endpoint.key) === endpoint &&
      endpoint.owner === owner &&
      enforcement.compiled === policy
    );
  }

  #resolve({ client, endpoint, owner, policy, server }: Query): NameRules {
    const { datapath, files, learnedNames, onDenied } = this.#options;
    const isTrusted = !owner.noWorld && files.dnsServers.of(owner.containerId).includes(server);
    const [address = ''] = server.split('%'); // of a link-local address, without its device
    const peer = this.#peerAt(address);
    const subject = { id: owner.identity, labels: owner.labels };
    const query = { server: peer, sameNetwork: false, protocol: UDP };
    const lists = resolvableNames(policy, subject, query, datapath.enforcement.context);
    const isOpen = !owner.noWorld && this.#accepts(address, owner, isTrusted);
    // without default deny, any server may answer, but its addresses are not learned
    const mayAnswer = isOpen && (isTrusted || lists.length === 0);
    const isAudited = (): boolean => isOpen && (owner.audit === true || datapath.audit);
    let domains: string[] | undefined;
    return {
      searchDomains: () => (domains ??= files.dnsServers.searchDomainsOf(owner.containerId)),
      isAllowed: (name) => mayAnswer && isResolvable(lists, name),
      isAudited,
      onAnswer: (name, addresses, ttl) => {
        if (isTrusted) learnedNames.add(name, addresses, ttl, owner.containerId);
      },
      onDenied: (name, port) =>
        onDenied({
          name,
          isAudited: isAudited(),
          client: { ...port, address: client, endpoint },
          server: { address, identity: peer.id },
        }),
    };
  }

  /** Whether a server accepts the client. The agent forwards queries as the host, which reaches more servers. */
  #accepts(address: string, { labels: source }: Owner, isTrusted: boolean): boolean {
    const { audit, endpoints, enforcement, overlay, uplinks } = this.#options.datapath;
    const local = endpoints.list().find(({ addresses }) => addresses.includes(address))?.owner;
    const server = local ?? overlay.list().get(address);
    if (server === undefined) return isTrusted || !uplinks.leadsInside(address);
    const query = {
      source,
      destination: server.labels,
      destinationAudited: audit || local?.audit === true,
      dports: [{ port: 53, protocol: 'UDP' as const }],
    };
    try {
      return trace(enforcement.compiled, query, enforcement.context).ingress !== 'denied';
    } catch (error) {
      if (error instanceof UserError) return false; // labels that are not known yet
      throw error;
    }
  }

  #peerAt(address: string): Peer {
    const { endpoints, ipcache, enforcement } = this.#options.datapath;
    const owner = endpoints.list().find(({ addresses }) => addresses.includes(address))?.owner;
    if (owner !== undefined) return { id: owner.identity, labels: owner.labels };
    if (ipcache.sources.host.includes(address)) return { id: RESERVED.host, labels: ['reserved:host'] };
    const around = enforcement.ranges.filter(({ cidr }) => cidrContains(parseCidr(cidr), address));
    const closest = around.toSorted((a, b) => parseCidr(b.cidr).length - parseCidr(a.cidr).length)[0];
    return closest ?? { id: RESERVED.world, labels: ['reserved:world'] };
  }
}
