/**
 * Chooses the values of the labels `source` and `destination` in the Prometheus metrics on traffic, such as `shop/web`
 * or `api.example.com`, and decides when they expire.
 *
 * Each value creates series, which cost memory in the agent and in Prometheus. So replicas share the name of their
 * service, the number of DNS names is limited, and the values of containers that are gone are deleted.
 */
import type { api } from '../../base/core/index.ts';
import { isCidrIdentity, RESERVED } from '../../base/identity/index.ts';
import { inCluster } from '../peer-names.ts';
import { OTHER } from './series.ts';

/**
 * A service expires after this time without containers, so that Prometheus gets its last values, and its counters
 * continue if Compose replaces a container.
 */
const CONTAINER_MS = 60_000;
/** A DNS name expires after this time without flows. */
const NAME_MS = 3_600_000;
/**
 * @limit flows | different DNS names in the metric labels `source` and `destination` | Traffic with further external
 * names is counted under the label value `world`. A name frees its place after an hour without flows.
 */
export const MAX_NAMES = 200;
/** The names that may become a label value. Containers choose some of them. */
const VALID = /^[\w./-]{1,253}$/;
const RESERVED_PEERS = new Map<number, string>([
  [RESERVED.host, 'host'],
  [RESERVED['remote-node'], 'remote-node'],
  [RESERVED.world, 'world'],
  [RESERVED['world-ipv4'], 'world'],
  [RESERVED['world-ipv6'], 'world'],
]);

/** How recently a label value was used. */
interface Use {
  /** Names of its containers that had flows. */
  containers: Set<string>;
  /** Whether it had a flow since the last `expire`. */
  isUsed: boolean;
  usedAt: number;
}

export function isWorld({ identity, containerName }: api.FlowPeer): boolean {
  return (
    containerName === undefined && (RESERVED_PEERS.get(identity) === 'world' || isCidrIdentity(identity))
  );
}

export function isContainerIdentity(identity: number): boolean {
  return !RESERVED_PEERS.has(identity) && !isCidrIdentity(identity);
}

export class Peers {
  readonly #services = new Map<string, Use>();
  readonly #names = new Map<string, Use>();

  /**
   * Returns PROJECT/SERVICE, or else the name of the container; for another cluster, with @CLUSTER after it. Any other
   * peer gets its DNS name, `world`, `host`, `remote-node` or `unknown`.
   */
  labelOf(peer: api.FlowPeer): string {
    if (peer.containerName) return this.#service(peer, peer.containerName);
    if (peer.cluster !== undefined) return inCluster('unknown', peer.cluster);
    const name = peer.serviceName ?? peer.dnsNames?.[0];
    if (name !== undefined && this.#admits(name)) return name;
    return isWorld(peer) ? 'world' : (RESERVED_PEERS.get(peer.identity) ?? 'unknown');
  }

  /**
   * Forgets the expired values, and returns them so that the caller can delete their series. `running` has the names of
   * all containers.
   */
  expire(running: Pick<ReadonlySet<string>, 'has'>, now: number): Set<string> {
    for (const use of this.#services.values()) {
      for (const name of use.containers) if (!running.has(name)) use.containers.delete(name);
      use.isUsed ||= use.containers.size > 0;
    }
    const ended = [
      ...removeExpired(this.#services, now, CONTAINER_MS),
      ...removeExpired(this.#names, now, NAME_MS),
    ];
    return new Set(ended.filter((label) => !this.#services.has(label) && !this.#names.has(label)));
  }

  #service({ composeProject, composeService, cluster }: api.FlowPeer, container: string): string {
    const name = composeProject && composeService ? `${composeProject}/${composeService}` : container;
    if (!VALID.test(name)) return inCluster(OTHER, cluster);
    const label = inCluster(name, cluster);
    const use = this.#services.get(label) ?? addUse(this.#services, label);
    use.isUsed = true;
    use.containers.add(inCluster(container, cluster));
    return label;
  }

  /** Whether a name may be a label value: it is one already, or is valid and there is room. Marks it as used. */
  #admits(name: string): boolean {
    const use =
      this.#names.get(name) ??
      (this.#names.size < MAX_NAMES && VALID.test(name) ? addUse(this.#names, name) : undefined);
    if (use !== undefined) use.isUsed = true;
    return use !== undefined;
  }
}

function addUse(uses: Map<string, Use>, label: string): Use {
  const use = { containers: new Set<string>(), isUsed: true, usedAt: 0 };
  uses.set(label, use);
  return use;
}

function removeExpired(uses: Map<string, Use>, now: number, lifetimeMs: number): string[] {
  const ended: string[] = [];
  for (const [label, use] of uses) {
    if (use.isUsed) use.usedAt = now;
    use.isUsed = false;
    if (now - use.usedAt <= lifetimeMs) continue;
    uses.delete(label);
    ended.push(label);
  }
  return ended;
}
