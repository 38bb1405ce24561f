/** Names the ends of an edge, and writes what tells edges apart as one text. Files and other hosts have it in this form. */
import type { api } from '../../base/core/index.ts';
import { NETWORK_LABEL, POD_NAMESPACE_LABEL, WORKLOAD_LABEL } from '../../base/identity/index.ts';
import { PROJECT_LABEL, SERVICE_LABELS, STACK_LABEL } from '../../policy/index.ts';
import type { Named } from '../seen-connection.ts';

/** Separates the parts of a key. */
export const TAB = '\t';
const MAX_TEXT = 255;

export interface EdgeKey {
  /** Both are results of `endText`. */
  client: string;
  server: string;
  verdict: api.Edge['verdict'];
  /** Which end is on the host that has counted it, if another host may count it too. */
  side: 'client' | 'server' | '';
  protocol: string;
  /** Empty without one. */
  port: string;
  /** The reason and the request of a denial. */
  cause: string;
}

/** Containers choose most of these texts. */
export function plain(text: string): string {
  return text.slice(0, MAX_TEXT).replace(/\p{Cc}/gu, '\ufffd');
}

export function endText({ kind, name, project }: api.EdgeEnd): string {
  return project === undefined ? `${kind}\n${plain(name)}` : `${kind}\n${plain(name)}\n${plain(project)}`;
}

/** Returns the text of the same end in another cluster. Its name is the fourth line, so the project may be empty. */
export function endIn(end: string, cluster: string | undefined): string {
  if (cluster === undefined) return end;
  const [kind, name, project = ''] = end.split('\n');
  return [kind, name, project, cluster].join('\n');
}

export function parseEnd(text: string): api.EdgeEnd {
  const [kind, name = '', project, cluster] = text.split('\n');
  const end: api.EdgeEnd = { kind: kind as api.EdgeEnd['kind'], name };
  if (project !== undefined && (project !== '' || cluster === undefined)) end.project = project;
  if (cluster !== undefined) end.cluster = cluster;
  return end;
}

export const outside = (name: string): string => endText({ kind: 'outside', name });
/** Stands for the ends that had no room. */
export const OTHER = outside('other');

export function edgeKey({ client, server, verdict, side, protocol, port, cause }: EdgeKey): string {
  return [client, server, verdict, side, protocol, port, cause].join(TAB);
}

export function parseKey(key: string): EdgeKey {
  const [client = '', server = '', verdict, side, protocol = '', port = '', cause = ''] = key.split(TAB);
  return { client, server, verdict, side, protocol, port, cause } as EdgeKey;
}

function serviceEnd(service: string, project: string | undefined, isStack: boolean): string {
  if (project === undefined) return endText({ kind: 'service', name: service });
  return endText({ kind: 'service', name: isStack ? service.replace(`${project}_`, '') : service, project });
}

export function endOfNamed({ subject, isService, project, selector, cluster }: Named): string {
  return endIn(
    isService ? serviceEnd(subject, project, STACK_LABEL in selector) : containerEnd(subject),
    cluster,
  );
}

/** The namespace of a pod is its project. */
function containerEnd(fullName: string): string {
  const [name = '', project] = fullName.split('/').toReversed();
  return endText({ kind: 'container', name, ...(project !== undefined && { project }) });
}

/** The flows of a container share its list of labels. */
const services = new WeakMap<readonly string[], string | undefined>();

function labelledService(labels: readonly string[]): string | undefined {
  if (services.has(labels)) return services.get(labels);
  const valueOf = (key: string): string | undefined =>
    labels.find((label) => label.startsWith(`${key}=`))?.slice(key.length + 1);
  const [ofCompose, ofSwarm] = SERVICE_LABELS.map(valueOf);
  const service = ofCompose ?? ofSwarm ?? valueOf(WORKLOAD_LABEL);
  const isStack = ofCompose === undefined && ofSwarm !== undefined;
  const project = valueOf(POD_NAMESPACE_LABEL) ?? valueOf(isStack ? STACK_LABEL : PROJECT_LABEL);
  const end = service && serviceEnd(service, project, isStack);
  services.set(labels, end);
  return end;
}

/** Whether it is a container, though its name may not be known. */
export function isContainer({ labels }: api.FlowPeer): boolean {
  return labels.some((label) => label.startsWith(`${NETWORK_LABEL}=`) || label === 'reserved:init');
}

/** Returns undefined if it is neither a container nor a service. */
export function endOfPeer(peer: api.FlowPeer): string | undefined {
  const service = labelledService(peer.labels);
  if (service) return endIn(service, peer.cluster);
  const name =
    peer.containerName || peer.serviceName || peer.lastContainer?.name || (isContainer(peer) ? peer.ip : '');
  return name === '' ? undefined : endIn(containerEnd(name), peer.cluster);
}
