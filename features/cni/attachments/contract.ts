/**
 * Runtimes other than Docker call weir through one of two plugin protocols: CNI (containerd, Nomad, Kubernetes), or
 * that of netavark (Podman). The handlers of both translate a call to the types here, so that attachments.ts can
 * connect containers without knowing the protocol.
 *
 * An "attachment" is one interface of a container on a network.
 */
import { createHash } from 'node:crypto';
import type { LinkRoute, PortRequest } from '../../../network/datapath/index.ts';
import type { Container } from '../../../network/endpoint/index.ts';

/** What a runtime sends in each call about an attachment. */
export interface AttachmentName {
  /** Name of the network. */
  network: string;
  /** The container's ID, as the runtime sends it. */
  containerId: string;
  /** Name of the interface in the container. */
  interface: string;
}

/** The DNS settings that a container is configured with. Empty lists stand for those of the host. */
export interface DnsSettings {
  servers: string[];
  searches: string[];
}

/** A container, as its runtime describes it. */
export interface Workload {
  /** Such as "containerd" or "podman". */
  runtime: string;
  container: Container;
  /** Further DNS names on the network. */
  aliases: string[];
  dns: DnsSettings;
  /** Where the runtime stores the container: the path of Podman's database, or of containerd's socket. */
  store?: string;
}

/** The changes that a runtime has made without calling the plugin. */
export interface Changes {
  /** New names by container ID. */
  renamed: Map<string, string>;
  /**
   * The weir labels, other than rules, that have no effect: a guest has them, but the owner of its network namespace
   * does not.
   */
  idleLabels: { key: string; guest: string; owner: string }[];
}

export interface AttachRequest extends AttachmentName, Workload {
  /** Path of the container's network namespace. */
  namespace: string;
  /** Fixed addresses, at most one of each family. */
  addresses: string[];
  mac?: string;
  ports: PortRequest[];
}

/** The interface that a container has got. */
export interface Attached {
  hostInterface: { name: string; mac: string };
  mac: string;
  mtu: number;
  /** The addresses with their prefix lengths. A container of an internal network has a gateway, but no default route. */
  addresses: { prefix: string; gateway: string }[];
  routes: LinkRoute[];
}

export interface AttachmentRecord extends AttachmentName, Omit<Workload, 'container'> {
  /** The key of the attachment, and of its endpoint. */
  key: string;
  /** The container's ID in weir (`Container.id`), which can differ from `containerId`. */
  owner: string;
  /** An ID that all attachments of a container share until it stops. */
  sandbox: string;
  /** The network namespace. The inode detects when a path such as /proc/PID/ns/net leads to another namespace later. */
  namespace: { path: string; inode: number };
  /** The host's DNS settings when the container started. The container keeps them. */
  hostDns: DnsSettings;
  /** The ports that the runtime has requested. Missing if there are none, and in records of 0.2.0. */
  ports?: PortRequest[];
  /** Hash of the request, by which a repeated one is recognized. */
  request: string;
}

export function hashValue(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('hex');
}

export function attachmentKey(name: AttachmentName): string {
  return hashValue([name.network, name.containerId, name.interface]);
}
