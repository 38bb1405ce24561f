/**
 * The interfaces through which this folder, which connects containers to networks, uses the other parts of the agent:
 * the datapath, identities, the store and the container runtime. It also defines what weir knows about a container. The
 * agent passes the real implementations, and tests pass fakes.
 */
import type { Datapath, SandboxRoutes } from '../datapath/index.ts';
import type { PolicyTexts } from '../../policy/index.ts';

export type {
  Attachment,
  EndpointSpec,
  Owner,
  PortRequest,
  PublishedPort,
  SandboxRoutesBy,
} from '../datapath/index.ts';

/** The properties of a network that the datapath and its endpoints need. */
export interface NetworkSpec {
  id: string;
  name: string;
  internal: boolean;
  /** Gateways of its containers; undefined if the network does not have this address family. */
  gateway4?: string;
  gateway6?: string;
  mtu?: number;
  /** Whether it connects containers of several hosts. */
  isSpanned?: true;
  /** Whether other clusters see its containers. */
  isMesh?: true;
}

/** Manages endpoints and their published ports in the kernel. */
export type EndpointDatapath = Pick<
  Datapath,
  | 'createEndpoint'
  | 'activateEndpoint'
  | 'publishPorts'
  | 'restorePorts'
  | 'unpublishPorts'
  | 'removeEndpoint'
>;

export interface IdentitySource {
  /**
   * Returns the identity of a label set. `holder` names its user, such as an endpoint's key. A holder has one identity;
   * acquiring another one releases the first.
   */
  acquire(labels: string[], holder: string): Promise<{ id: number; labels: string[] }>;
  /** Releases the identity of a holder. Idempotent. */
  release(holder: string): Promise<void>;
}

/** Changes routes in the network namespaces of running containers. */
export type SandboxRouting = Pick<SandboxRoutes, 'set' | 'setMeshRoutes' | 'setReplyRoutes' | 'useLocalMtu'>;

/** Selects the container labels that are part of an identity. */
export interface LabelFilter {
  identityLabels(labels: Record<string, string>): string[];
}

/** A container on a network. */
export interface Member {
  /** The runtime's endpoint id. */
  key: string;
  networkId: string;
  containerId: string;
  containerName: string;
  labels: Readonly<Record<string, string>>;
  /** The same as `Container.imageRules`. */
  imageRules?: PolicyTexts;
  /** The container's addresses on the network, at most one per family. */
  addresses: readonly string[];
  /** The same as `Container.networks`. */
  networks?: readonly string[];
  /** Set for a hook or a one-off container of Compose, which must not be a backend of a service. */
  isTask?: true;
  /** Set on one of Docker's own bridges, where there are no services. */
  isBridged?: true;
}

/**
 * Is notified when a container joins or leaves a network. Services use this to find their backends, and checks of
 * labels to refuse a container.
 */
export interface Membership {
  /** Called when a container joins, before its process starts, and when its name changes. If it rejects, Join fails. */
  join(member: Member): Promise<void>;
  /** Called when a container leaves a network. Idempotent. */
  leave(key: string): Promise<void>;
}

/** Durable key-value records. After `put` has resolved, the record survives a crash. */
export interface Records {
  put(key: string, value: unknown): Promise<unknown>;
  delete(key: string): Promise<unknown>;
  list(prefix: string): Promise<{ key: string; value: unknown }[]>;
}

export interface Container {
  id: string;
  name: string;
  /** The labels that take effect. Those that configure weir (`weir.…`) never come from the image. */
  labels: Record<string, string>;
  /** Keys of labels that configure weir but may come from the image, so they have no effect. Missing if there are none. */
  ignoredLabels?: string[];
  /**
   * The values of `weir.ingress` and `weir.egress` that may come from the image, or from the annotations of a pod.
   * These rules can only restrict the container; they never allow anything.
   */
  imageRules?: PolicyTexts;
  /** Set for a hook of Compose: the name of its service's container. Rules for that name apply to the hook. */
  hookOf?: string;
  /** Set for a container without a service whose name differs in each run (base/identity/series.ts). */
  series?: string;
  /** Set for a container of `docker compose run` that lacks the alias of its service. */
  isOneOff?: true;
  /** Set for a pod of Kubernetes. Its labels get the source `k8s`. */
  pod?: { uid: string; labels: Record<string, string> };
  /** Names of all networks with which the container is configured, of any driver. */
  networks: string[];
}

/** The fields of a pod's container that change with its Pod object. */
export type PodFacts = Required<Pick<Container, 'pod' | 'imageRules'>>;

/** The network and the container of an endpoint. */
export interface EndpointFacts {
  networkName: string;
  container: Container;
}

/** The container runtime. A sandbox is its name for the network namespace of a container. */
export interface Runtime {
  /** Finds the container of a sandbox without waiting for the runtime. Resolves to undefined if it cannot. */
  containerIn(sandbox: string): Promise<Container | undefined>;
  /**
   * Queries the runtime for the container of an endpoint. Rejects if the runtime does not know it, or does not answer
   * in time. If the error is UserError LABELS_UNKNOWN, the container must not start.
   */
  identify(networkId: string, endpointId: string): Promise<EndpointFacts>;
  /** Returns the path at which the agent can open the network namespace of a sandbox; undefined if there is none. */
  namespaceOf(sandbox: string): string | undefined;
  /** Returns the addresses of the DNS servers with which a container is configured. */
  dnsServersOf(containerId: string): readonly string[];
  searchDomainsOf(containerId: string): readonly string[];
  /** Returns the other DNS names of a container on a network; undefined if they are not known yet. */
  aliasesOf(containerId: string, network: { id: string; name: string }): string[] | undefined;
  /** Returns the names that only this container resolves. A runtime without such names leaves it out. */
  privateNamesOf?: ((containerId: string) => PrivateNames) | undefined;
}

/** The names that a container's own options give to others. */
export interface PrivateNames {
  /** From `--link`. `target` is the name, an alias or the ID of a container. */
  links: { target: string; alias: string }[];
  /** From `--add-host`, except for the container's own loopback. `address` can be `host-gateway`. */
  hosts: { name: string; address: string }[];
}
