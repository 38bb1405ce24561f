/**
 * Many programs resolve a name once and keep the address. When an import brings a rule with that name, the answers that
 * a container has got before count as if it had got them now, with the same checks of the name and the server.
 */
import { DOCKER_DNS } from '../../../network/datapath/index.ts';
import { ResolvedNames } from '../../../observe/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { NamesOptions } from '../options.ts';
import { type NameRules, orIgnore } from '../proxy/name-rules.ts';
import type { SeenQuery } from '../seen/seen-queries.ts';
import type { DnsRules } from './dns-rules.ts';

const UDP = 17;

interface Options extends Pick<NamesOptions, 'datapath' | 'endpoints' | 'files' | 'runtime'> {
  learnedNames: Pick<LearnedNames, 'has'>;
  /** Returns the ID of the container that has an address. */
  containerAt: (address: string) => string | undefined;
  /** Returns the servers that get a client's queries if it sends them to its gateway, else none. */
  serversBehind: (client: string, server: string) => readonly string[];
}

type Rules = Pick<DnsRules, 'of' | 'ofForwarded'>;

function replay(rules: NameRules | undefined, name: string, address: string): void {
  if (rules?.isAllowed(name) !== true) return;
  rules.onAnswer(name, [address], 0);
  void rules.pending?.(name);
}

export class EarlierAnswers {
  readonly #options: Options;
  /** By container ID, its address, and the server. */
  readonly #answers = new ResolvedNames();

  constructor(options: Options) {
    this.#options = options;
  }

  add({ client, server, dns, isForgeable }: SeenQuery): void {
    if (isForgeable === true) return;
    const container = dns.addresses.length === 0 ? undefined : this.#options.containerAt(client.address);
    if (container !== undefined)
      this.#answers.add(`${container} ${client.address} ${server.address}`, dns.query, dns.addresses);
  }

  /** Allows the addresses of the names that rules now contain. Never throws: the rules are in force already. */
  allow(dnsRules: Rules): void {
    orIgnore(() => this.#allow(dnsRules));
  }

  #allow(dnsRules: Rules): void {
    const { datapath, learnedNames, containerAt } = this.#options;
    const { enforcement, endpoints } = datapath;
    const { names } = enforcement.compiled;
    const withNames = new Set(
      endpoints
        .list()
        .flatMap(({ owner }) => (owner && enforcement.hasNames(owner.identity) ? owner.containerId : [])),
    );
    if (withNames.size === 0) return;
    for (const { container: key, name, address } of this.#answers.all()) {
      const [container = '', client = '', server = ''] = key.split(' ');
      if (!withNames.has(container) || names.selecting(name).length === 0) continue;
      if (containerAt(client) !== container || learnedNames.has({ container, name, address })) continue;
      replay(this.#toNameRules(dnsRules, container, client, server), name, address);
    }
  }

  /** Returns undefined for a container without rules on names: its answers must not allow anything for others. */
  #toNameRules(dnsRules: Rules, container: string, client: string, server: string): NameRules | undefined {
    const rules = dnsRules.of(client, server, UDP);
    if (rules === undefined) return undefined;
    const [behind] = this.#options.serversBehind(client, server);
    if (behind !== undefined) return dnsRules.ofForwarded(client, behind, UDP);
    if (server !== DOCKER_DNS) return rules;
    const { endpoints, files, runtime } = this.#options;
    const sandbox = endpoints.sandboxOf(client);
    const path = sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
    const upstream = path === undefined ? undefined : files.dnsServers.hostServersOf(path, container)?.[0];
    return upstream === undefined ? undefined : dnsRules.ofForwarded(client, upstream, UDP);
  }
}
