/**
 * Makes a new rule with a DNS name work for containers that have resolved the name before.
 *
 * Such a rule allows the addresses in the DNS answers that a container gets. But many programs resolve a name once and
 * keep the address, so a rule that the user adds later would never allow it. This file therefore remembers the answers
 * that containers get. When the rules change, it allows those of trusted servers (dns-rules.ts) as if they arrived now.
 * For a while, it also allows those of queries that were on their way during the change, which the new rules have not seen.
 */
import { monotonicClock, pairText, remembering } from '../../../base/core/index.ts';
import { DOCKER_DNS, type Endpoint } from '../../../network/datapath/index.ts';
import { ResolvedNames } from '../../../observe/index.ts';
import { type CompiledPolicy, SubjectPolicy } from '../../../policy/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { NamesOptions } from '../options.ts';
import { orIgnore } from '../proxy/name-rules.ts';
import type { SeenQuery } from '../seen/seen-queries.ts';
import { gatewayServers } from './gateways.ts';

/** A query that is older than a change of the rules gets its answer within this time, or its client gives up. */
const LATE_MS = 10_000;

interface Options extends Pick<NamesOptions, 'datapath' | 'runtime'> {
  learnedNames: Pick<LearnedNames, 'add' | 'has' | 'save'>;
  /** Returns the servers that Docker queries from the host for a container. */
  hostServersOf: (endpoint: Endpoint) => readonly string[];
}

export class EarlierAnswers {
  readonly #options: Options;
  /** The answers so far, by container ID, client address and server. */
  readonly #answers = new ResolvedNames();
  /** Allows an answer under the latest policy, until a time. It returns whether the answer is new. */
  #latest: { learn: (key: string, name: string, address: string) => boolean; until: number } | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Remembers the addresses of an answer that a container has got. */
  add({ client, server, dns, isForgeable }: SeenQuery): void {
    if (isForgeable === true || dns.addresses.length === 0) return;
    const container = this.#options.datapath.endpoints.withAddress(client.address)?.owner?.containerId;
    if (container === undefined) return;
    const key = pairText(container, pairText(client.address, server.address));
    this.#answers.add(key, dns.query, dns.addresses);
    const { learn, until = 0 } = this.#latest ?? {};
    if (learn === undefined || monotonicClock.now() > until) return;
    orIgnore(() => {
      const added = dns.addresses.filter((address) => learn(key, dns.query, address));
      if (added.length > 0) this.#options.learnedNames.save();
    });
  }

  /**
   * Records the addresses of the names that a policy contains. If that is not in force yet, they are allowed in the same
   * step. Never throws, because the change of the rules must go on.
   */
  allow(policy: CompiledPolicy): void {
    this.#latest = undefined;
    if (!policy.names.isEmpty) orIgnore(() => this.#allow(policy));
  }

  #allow(policy: CompiledPolicy): void {
    const { learnedNames } = this.#options;
    const counts = remembering((key: string) => this.#counts(key, policy));
    const learn = (key: string, name: string, address: string): boolean => {
      const container = key.slice(0, key.indexOf(' '));
      if (!policy.names.selects(name) || learnedNames.has({ container, name, address }) || !counts(key))
        return false;
      // The time to live is unknown, and counts as 0.
      learnedNames.add(name, [address], 0, container);
      return true;
    };
    this.#latest = { learn, until: monotonicClock.now() + LATE_MS };
    for (const { container: key, name, address } of this.#answers.all()) learn(key, name, address);
    learnedNames.save();
  }

  /** Whether the answers with this key are from a trusted server, for a running container that has rules with DNS names. */
  #counts(key: string, policy: CompiledPolicy): boolean {
    const { datapath, hostServersOf, runtime } = this.#options;
    const [container = '', client = '', server = ''] = key.split(' ');
    const endpoint = datapath.endpoints.withAddress(client);
    if (endpoint?.owner?.containerId !== container || endpoint.owner.noWorld) return false;
    const { identity: id, labels } = endpoint.owner;
    const { hasNames, hasSecrets } = new SubjectPolicy(
      policy,
      { id, labels },
      [],
      datapath.enforcement.context,
    );
    if (!hasNames && !hasSecrets) return false;
    // Docker's server and the gateway only forward queries, to servers that are trusted.
    if (server === DOCKER_DNS) return hostServersOf(endpoint).length > 0;
    return (
      gatewayServers(this.#options, endpoint).has(server) || runtime.dnsServersOf(container).includes(server)
    );
  }
}
