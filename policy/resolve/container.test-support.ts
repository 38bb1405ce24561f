/** A container with labels and imported rules, and what happens to its connections to the outside. */
import { isIP } from 'node:net';
import { DeclaredRules, type DeclaredSources } from '../declared/declared-rules.ts';
import { parseOperations } from '../declared/request-text.ts';
import { parsePolicy } from '../parse/parse.ts';
import type { RequestFilter } from '../requests/filter.ts';
import { decideRequest } from '../requests/match.ts';
import { treatName } from '../requests/server-name.ts';
import { compile } from './compile.ts';
import type { CompiledPolicy } from './compiled-policy.ts';
import { decide, type Query } from './decide.ts';
import { contextOf, Identities } from './identities.test-support.ts';
import type { Peer, PolicyContext, PolicyMode } from './isolation.ts';
import { decideFilter } from './request-entry.ts';
import { type Resolution, resolver } from './resolve.ts';

const PROTOCOLS: Record<string, number> = { tcp: 6, udp: 17, sctp: 132, icmp: 1 };

interface Surroundings extends Partial<DeclaredSources> {
  /** The fields of imported rules for all containers, as YAML. */
  imported?: string[];
  policyMode?: PolicyMode;
  sharesFilters?: boolean;
}

/** A target is `PEER:PORT[/PROTOCOL]`, where the peer is an address or a DNS name. */
export class Container {
  readonly self: Peer;
  readonly policy: CompiledPolicy;
  readonly context: PolicyContext;
  readonly #identities: Identities;
  readonly #sharesFilters: boolean;

  constructor(labels: string[], surroundings: Surroundings = {}) {
    const { imported = [], policyMode = 'default', sharesFilters = false, ...sources } = surroundings;
    const declared = new DeclaredRules({ mode: 'on', optionsOf: () => ({}), ...sources });
    const file = `[${imported.map((fields) => `{endpointSelector: {}, ${fields}}`).join()}]`;
    this.self = { id: 1_000, labels: [...labels, 'weir:network=front'] };
    this.policy = compile([...parsePolicy(file, 'f'), ...declared.of(this.self.labels)]);
    this.context = contextOf({ mode: policyMode });
    this.#identities = new Identities(this.policy.cidrs, this.policy.names);
    this.#sharesFilters = sharesFilters;
  }

  resolve(...peers: Peer[]): Resolution {
    const all = [...peers, ...this.#identities.ranges];
    return resolver(this.policy, all, this.context, { sharesFilters: this.#sharesFilters })(this.self);
  }

  /** Returns those of the targets, separated by spaces, to which the datapath lets a connection pass. */
  reached(targets: string): string {
    return targets
      .split(' ')
      .filter((target) => {
        const query = this.#query(target);
        return decide(this.resolve(query.peer).entries, query).verdict === 'allow';
      })
      .join(' ');
  }

  filter(target: string): RequestFilter | undefined {
    const query = this.#query(target);
    return decideFilter(this.resolve(query.peer).requests, query);
  }

  /** Returns `closed`, `direct`, the kind of the filter, or for TLS what the proxy does with the server name. */
  treatment(target: string, serverName = target.split(':')[0]!): string {
    if (this.reached(target) === '') return 'closed';
    const filter = this.filter(target);
    return filter?.kind === 'tls' ? treatName(filter, serverName).action : (filter?.kind ?? 'direct');
  }

  /** Whether a request such as `GET /a` passes. Operations can follow, as in `POST /a field body`. */
  sends(target: string, request: string, host = target.split(':')[0]!): boolean {
    const [[method = '', path = '', ...words], filter] = [request.split(' '), this.filter(target)];
    const body = words.length === 0 ? {} : { body: parseOperations(words) };
    return (
      this.reached(target) !== '' &&
      (filter === undefined ||
        decideRequest(filter, { kind: 'http', method, path, host, headers: [], ...body }).isAllowed)
    );
  }

  #query(target: string): Query {
    const [, peer = '', port, protocol = 'tcp'] = /^(.*):(\d+)(?:\/(\w+))?$/.exec(target) ?? [];
    const address = isIP(peer) === 0 ? { address: '203.0.113.1', name: peer } : { address: peer };
    return {
      direction: 'egress',
      peer: this.#identities.of({ kind: 'address', ...address }),
      sameNetwork: false,
      protocol: PROTOCOLS[protocol]!,
      port: Number(port),
    };
  }
}
