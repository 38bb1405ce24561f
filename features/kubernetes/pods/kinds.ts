/**
 * Reduces the Pod and Namespace objects of Kubernetes' API server to the fields that weir caches. Policy selects a pod
 * by its labels, namespace, service account and workload, so pods.ts needs these for each pod of this node. A `Kind`
 * describes one type of object for the cache: its API path, and the function that reduces it.
 */
import { isUnknownLabel, meantLabels } from '../../../base/core/index.ts';
import type { Kind } from '../client/collection.ts';

type Labels = Record<string, string>;

export interface NamedPort {
  name: string;
  protocol: string;
  number: number;
}

export interface Pod {
  uid: string;
  /** Set for the mirror of a static pod, which kubelet runs from a file: the UID by which kubelet knows it. */
  staticUid?: string;
  nodeName: string;
  serviceAccount: string;
  labels: Labels;
  /** The annotations that are meant for weir, including misspelt ones. */
  annotations: Labels;
  ports: NamedPort[];
  /** The DNS servers that its author has chosen. */
  nameservers?: string[];
  /** Set while its phase is Running, unless it has `hostNetwork`. */
  isRunning?: true;
  /** The controller that has created the pod, such as a Deployment. */
  workload?: { kind: string; name: string };
}

export interface Namespace {
  labels: Labels;
}

interface Metadata {
  uid?: string;
  labels?: Labels;
  annotations?: Labels;
  ownerReferences?: { kind: string; name: string; controller?: boolean }[];
}

interface ContainerObject {
  restartPolicy?: string;
  ports?: { name?: string; protocol?: string; containerPort: number }[];
}

interface PodObject {
  metadata?: Metadata;
  spec?: {
    nodeName?: string;
    hostNetwork?: boolean;
    dnsConfig?: { nameservers?: string[] };
    serviceAccountName?: string;
    containers?: ContainerObject[];
    initContainers?: ContainerObject[];
  };
  status?: { phase?: string };
}

/** Kubernetes appends the minutes since 1970 to the name of a CronJob's Job. */
const OF_CRON_JOB = /^(.+)-\d{8,9}$/;

export const NAMESPACES: Kind<Namespace> = {
  name: 'namespaces',
  path: '/api/v1/namespaces',
  reduce: (object) => ({ labels: (object as { metadata?: Metadata }).metadata?.labels ?? {} }),
};

export function podsOfNode(nodeName: string): Kind<Pod> {
  return {
    name: 'pods',
    path: '/api/v1/pods',
    fieldSelector: `spec.nodeName=${nodeName}`,
    reduce: reducePod,
  };
}

function reducePod(object: unknown): Pod {
  const { metadata = {}, spec = {}, status } = object as PodObject;
  return {
    ...ofMetadata(metadata),
    nodeName: spec.nodeName ?? '',
    serviceAccount: spec.serviceAccountName ?? '',
    ports: longRunningContainers(spec).flatMap(readNamedPorts),
    ...readNameservers(spec),
    ...(status?.phase === 'Running' && spec.hostNetwork !== true && { isRunning: true }),
  };
}

function ofMetadata(
  metadata: Metadata,
): Pick<Pod, 'uid' | 'staticUid' | 'labels' | 'annotations' | 'workload'> {
  const { uid = '', labels = {}, annotations = {} } = metadata;
  const isMirror = 'kubernetes.io/config.mirror' in annotations;
  const staticUid = isMirror ? annotations['kubernetes.io/config.hash'] : undefined;
  const workload = isMirror ? undefined : readWorkload(metadata);
  return {
    uid,
    ...(staticUid !== undefined && { staticUid }),
    labels,
    annotations: Object.fromEntries(Object.entries(annotations).filter(isForWeir)),
    ...(workload && { workload }),
  };
}

function readNameservers({ dnsConfig }: NonNullable<PodObject['spec']>): Pick<Pod, 'nameservers'> {
  return dnsConfig?.nameservers === undefined ? {} : { nameservers: dnsConfig.nameservers };
}

/** Returns the containers that run for the pod's lifetime, including sidecars. */
function longRunningContainers({
  containers = [],
  initContainers = [],
}: NonNullable<PodObject['spec']>): ContainerObject[] {
  return [...containers, ...initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always')];
}

/** Returns whether an annotation's key is one of weir's, or looks like a misspelling of one. */
function isForWeir([key, value]: [string, string]): boolean {
  return key.startsWith('weir.') || isUnknownLabel(key) || meantLabels(key, value, () => false).length > 0;
}

function readNamedPorts({ ports = [] }: ContainerObject): NamedPort[] {
  return ports.flatMap(({ name, protocol = 'TCP', containerPort: number }) =>
    name ? { name, protocol, number } : [],
  );
}

/**
 * Returns a pod's workload. A ReplicaSet's Deployment and a Job's CronJob are derived from its name, so they need no
 * watch.
 */
function readWorkload({ ownerReferences = [], labels = {} }: Metadata): Pod['workload'] {
  const owner = ownerReferences.find(({ controller }) => controller === true);
  if (owner === undefined) return undefined;
  const { kind, name } = owner;
  const hash = `-${labels['pod-template-hash']}`;
  if (kind === 'ReplicaSet' && name.endsWith(hash))
    return { kind: 'Deployment', name: name.slice(0, -hash.length) };
  const cronJob = kind === 'Job' ? OF_CRON_JOB.exec(name)?.[1] : undefined;
  return cronJob === undefined ? { kind, name } : { kind: 'CronJob', name: cronJob };
}
