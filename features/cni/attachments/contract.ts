/** An attachment is one interface of a container on a network, as CNI and netavark name it. */
import { createHash } from 'node:crypto';
import type { LinkRoute, PortRequest } from '../../../network/datapath/index.ts';
import type { Container } from '../../../network/endpoint/index.ts';

/** What a runtime sends in each call about an attachment. */
export interface AttachmentName {
  /** Name of the network. */
  network: string;
  /** As the runtime sends it. */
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
  /** Where the runtime has the container: Podman's database, or containerd's socket. */
  store?: string;
}

/** What a runtime has done without a call. */
export interface Changes {
  /** New names by container ID. */
  renamed: Map<string, string>;
  /** weir's labels, other than rules, of the containers that use the network of another one, which does not have them. */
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
  /** Each with its prefix length. A container of an internal network has a gateway, but no default route. */
  addresses: { prefix: string; gateway: string }[];
  routes: LinkRoute[];
}

export interface AttachmentRecord extends AttachmentName, Omit<Workload, 'container'> {
  /** Also that of its endpoint. */
  key: string;
  /** The ID in `Container`. */
  owner: string;
  /** The same for all attachments of a container until it stops. */
  sandbox: string;
  /** A path such as /proc/PID/ns/net can lead to another namespace later, which has another inode. */
  namespace: { path: string; inode: number };
  /** The settings of the host when the container started. It keeps them. */
  hostDns: DnsSettings;
  /** The ports that the runtime has asked for. Missing if there are none, and in records of 0.2.0. */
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
