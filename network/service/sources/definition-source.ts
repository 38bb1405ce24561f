/**
 * Stores what users have set with `weir service create`, and finds the backends of these services (load balancers). A
 * definition is one port of such a service, and stays until the user deletes it or its network is removed.
 *
 * Its backends are the containers that its `--selector` matches, and the "fixed" addresses from `--backend`. Container
 * labels and Docker Swarm are the other sources of services (source.ts).
 */
import type { Member, Records } from '../contract.ts';
import { type Definition, type FixedBackend, selects } from './definition.ts';
import { declaredBackend } from './label-source.ts';
import type { Members } from '../members.ts';
import {
  type DeclaredBackend,
  type DeclaredPort,
  isSameService,
  serviceKey,
  type ServiceRef,
  type ServiceSource,
} from './source.ts';

const PREFIX = 'services/definitions/';

/** A backend outside of Docker, and how it is checked. */
export interface FixedCheck {
  key: string;
  check: Definition['check'];
  address: string;
  port: number;
}

export class DefinitionSource implements ServiceSource {
  readonly origin = 'command';
  readonly #records: Records;
  readonly #members: Members;
  readonly #byKey = new Map<string, Definition>();

  constructor(records: Records, members: Members) {
    this.#records = records;
    this.#members = members;
  }

  async load(): Promise<void> {
    for (const { value } of await this.#records.list(PREFIX)) {
      const definition = value as Definition;
      this.#byKey.set(definitionKey(definition), definition);
    }
  }

  all(): Definition[] {
    return [...this.#byKey.values()];
  }

  find(port: Pick<Definition, 'networkId' | 'name' | 'port' | 'protocol'>): Definition | undefined {
    return this.#byKey.get(definitionKey(port));
  }

  of(service: ServiceRef): Definition[] {
    return this.all().filter((definition) => isSameService(definition, service));
  }

  /** Adds or replaces a definition. Durable when it resolves. */
  async set(definition: Definition): Promise<void> {
    const key = definitionKey(definition);
    await this.#records.put(PREFIX + key, definition);
    this.#byKey.set(key, definition);
  }

  async delete(definition: Definition): Promise<void> {
    const key = definitionKey(definition);
    await this.#records.delete(PREFIX + key);
    this.#byKey.delete(key);
  }

  /** Returns the backends outside of Docker that need a check. */
  checks(): FixedCheck[] {
    const checks = this.all().flatMap((definition) =>
      definition.backends.map((backend) => {
        const { address, port } = backend;
        return { key: checkKey(definition, backend), check: definition.check, address, port };
      }),
    );
    return [...new Map(checks.map((each) => [each.key, each])).values()];
  }

  portsOf(service: ServiceRef): DeclaredPort[] {
    return this.of(service).map((definition): DeclaredPort => {
      const { port, protocol, publish, floating = [], affinitySeconds, targetPort } = definition;
      const selected = this.#members
        .onNetwork(service.networkId)
        .filter((member) => selects(definition, member))
        .map((member) => declaredBackend(member, targetPort));
      const fixed = definition.backends.map((backend) => fixedBackend(definition, backend));
      return { port, protocol, publish, floating, affinitySeconds, backends: [...selected, ...fixed] };
    });
  }

  /** Returns the labels by which definitions select a container. */
  selectedLabels(member: Member): [string, string][] {
    const selecting = this.all().filter((definition) => selects(definition, member));
    const keys = new Set(selecting.flatMap(({ selector }) => selector.map((text) => text.split('=')[0])));
    return Object.entries(member.labels).filter(([key]) => keys.has(key));
  }

  servicesOf(member: Member): ServiceRef[] {
    const selecting = this.all().filter((definition) => selects(definition, member));
    return [...new Map(selecting.map((definition) => [serviceKey(definition), definition])).values()];
  }
}

/** Returns the key of a fixed backend's state. It includes the check, because another check can have another result. */
export function checkKey({ check }: Definition, { address, port }: FixedBackend): string {
  return `${check} ${address} ${port}`;
}

function fixedBackend(definition: Definition, backend: FixedBackend): DeclaredBackend {
  const { address, port, weight } = backend;
  return { addresses: [address], port, weight, stateKey: checkKey(definition, backend) };
}

function definitionKey(port: Pick<Definition, 'networkId' | 'name' | 'port' | 'protocol'>): string {
  return `${serviceKey(port)}:${port.port}/${port.protocol}`;
}
