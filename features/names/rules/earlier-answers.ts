/**
 * Makes a new rule with a DNS name work for containers that have resolved the name before.
 *
 * Such a rule allows the addresses in the DNS answers that a container gets. But many programs resolve a name once and
 * keep the address, so a rule that the user adds later would never allow it. This file therefore remembers the answers
 * that containers get. When the rules change, it treats these answers as if they arrived now, with the same checks of
 * name and server.
 *
 * `client` is a container's address.
 */
import { pairText, UDP } from '../../../base/core/index.ts';
import { DOCKER_DNS } from '../../../network/datapath/index.ts';
import { ResolvedNames } from '../../../observe/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { NamesOptions } from '../options.ts';
import { type NameRules, orIgnore } from '../proxy/name-rules.ts';
import type { SeenQuery } from '../seen/seen-queries.ts';
import type { DnsRules } from './dns-rules.ts';

interface Options extends Pick<NamesOptions, 'datapath' | 'endpoints' | 'files' | 'runtime'> {
  learnedNames: Pick<LearnedNames, 'has'>;
  /** Returns the ID of the container that has an address. */
  containerAt: (address: string) => string | undefined;
  /** Returns the servers that get a client's queries if it sends them to its gateway, else none. */
  serversBehind: (client: string, server: string) => readonly string[];
}

type Rules = Pick<DnsRules, 'of' | 'ofForwarded'>;

/** Treats an earlier answer as a new one. Its time to live is unknown, and counts as 0. */
function replay(rules: NameRules | undefined, name: string, address: string): void {
  if (rules?.isAllowed(name) !== true) return;
  rules.onAnswer(name, [address], 0);
  void rules.pending?.(name);
}

export class EarlierAnswers {
  readonly #options: Options;
  /** The answers so far, by container ID, client address and server. */
  readonly #answers = new ResolvedNames();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Remembers the addresses of an answer that a container has got. */
  add({ client, server, dns, isForgeable }: SeenQuery): void {
    if (isForgeable === true) return;
    const container = dns.addresses.length === 0 ? undefined : this.#options.containerAt(client.address);
    if (container === undefined) return;
    const key = pairText(container, pairText(client.address, server.address));
    this.#answers.add(key, dns.query, dns.addresses);
  }

  /** Allows the addresses of the names that rules now contain. Never throws: the rules are in force already. */
  allow(dnsRules: Rules): void {
    orIgnore(() => this.#allow(dnsRules));
  }

  #allow(dnsRules: Rules): void {
    const { datapath, learnedNames, containerAt } = this.#options;
    const { enforcement, endpoints } = datapath;
    const { names } = enforcement.compiled;
    if (names.isEmpty) return; // This runs for each new container, and the rest visits all identities.
    const identities = enforcement.identities.local
      .map(({ id }) => id)
      .filter((id) => enforcement.hasNames(id));
    const containersWithNameRules = new Set(
      endpoints.withIdentity(identities).flatMap(({ owner }) => owner?.containerId ?? []),
    );
    if (containersWithNameRules.size === 0) return;
    for (const { container: key, name, address } of this.#answers.all()) {
      const [container = '', client = '', server = ''] = key.split(' ');
      if (!containersWithNameRules.has(container) || names.selecting(name).length === 0) continue;
      if (containerAt(client) !== container || learnedNames.has({ container, name, address })) continue;
      replay(this.#toNameRules(dnsRules, container, client, server), name, address);
    }
  }

  /**
   * Returns the rules that judge an earlier answer. Returns undefined for a container without rules on names, whose
   * answers must not allow anything for others.
   */
  #toNameRules(dnsRules: Rules, container: string, client: string, server: string): NameRules | undefined {
    const rules = dnsRules.of(client, server, UDP);
    if (rules === undefined) return undefined;
    // The gateway and Docker's server only forward queries, so the rules for the first server behind them apply.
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
