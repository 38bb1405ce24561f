/**
 * Tracks the names that a container both denies in `weir.egress-deny` and defines for itself, with `--link` or
 * `--add-host`. No DNS server sees such a name. A link leads to a container, whose identity then gets the label of the
 * denial (container-aliases.ts). A fixed address may lead anywhere, so the status warns instead.
 */
import { ALIAS_LABEL } from '../../base/identity/index.ts';
import { denialsAtContainer, DENY_KEY } from '../../policy/index.ts';
import type { PrivateNames, Runtime } from './contract.ts';
import type { Endpoint } from './endpoint.ts';

/** Whether a link's target, in lower case, is some container. */
type IsTarget = (target: string) => boolean;

export class DeniedPrivateNames {
  readonly #runtime: Pick<Runtime, 'privateNamesOf'>;
  readonly #names = new Map<Endpoint, PrivateNames>();

  constructor(runtime: Pick<Runtime, 'privateNamesOf'>) {
    this.#runtime = runtime;
  }

  /** Reads the names of an endpoint's container. Returns whether it denies one of its links. */
  read(endpoint: Endpoint): boolean {
    const { container } = endpoint;
    if (container?.labels[DENY_KEY] === undefined) return false;
    const all = this.#runtime.privateNamesOf?.(container.id) ?? { links: [], hosts: [] };
    const links = all.links.filter(({ alias }) => denials(endpoint, alias).length > 0);
    const hosts = all.hosts.filter(({ name }) => denials(endpoint, name).length > 0);
    if (links.length + hosts.length > 0) this.#names.set(endpoint, { links, hosts });
    return links.length > 0;
  }

  /** Returns the labels that a container gets as the target of links. */
  labelsFor(isTarget: IsTarget): string[] {
    return joinedOnly(this.#names).flatMap(([client, { links }]) =>
      links
        .filter(({ target }) => isTarget(target.toLowerCase()))
        .flatMap(({ alias }) => denials(client, alias).map(({ site }) => `${ALIAS_LABEL}=${site.name}`)),
    );
  }

  /** Returns a warning for each name that a denial misses. On the web ports it misses none, because the proxy reads it. */
  warnings(exists: IsTarget): string[] {
    const warnings = joinedOnly(this.#names).flatMap(([client, { links, hosts }]) => {
      const warn = (name: string, problem: string): string[] => {
        const denial = denials(client, name).find(({ isWhole, needsAddress }) => isWhole || needsAddress);
        return denial
          ? [`${client.container?.name}: ${DENY_KEY} "${denial.site.text}" misses ${name}, ${problem}`]
          : [];
      };
      const fixed =
        'which has a fixed address: remove that --add-host, or replace the entry by the host, container or address';
      const lost = links.filter(({ target }) => !exists(target.toLowerCase()));
      return [
        ...hosts.flatMap(({ name }) => warn(name, fixed)),
        ...lost.flatMap(({ target, alias }) =>
          warn(alias, `whose --link target ${target} is stopped or renamed`),
        ),
      ];
    });
    return [...new Set(warnings)];
  }
}

function denials({ container }: Endpoint, name: string): ReturnType<typeof denialsAtContainer> {
  return denialsAtContainer(container?.labels[DENY_KEY] ?? '', name.toLowerCase());
}

/** Deletes the endpoints that have left their containers, and returns the other entries. */
export function joinedOnly<Value>(map: Map<Endpoint, Value>): [Endpoint, Value][] {
  for (const endpoint of map.keys()) if (endpoint.state !== 'joined') map.delete(endpoint);
  return [...map];
}
