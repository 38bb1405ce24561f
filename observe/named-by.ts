import {
  clusterOf,
  isPodName,
  NAME_LABEL,
  NETWORK_LABEL,
  POD_NAMESPACE_LABEL,
  WORKLOAD_LABEL,
} from '../base/identity/index.ts';
import { PROJECT_LABEL, SERVICE_LABELS, STACK_LABEL } from '../policy/index.ts';
import type { Named } from './seen-connection.ts';

const WORD = /^[a-z\d]([-\w.]{0,61}[a-z\d])?$/i;

/** Returns how rules name a container: as its service, if it has one. A pod's service is its workload, and its project its namespace. */
export function namedBy(containerName: string, labels: readonly string[]): Named {
  const cluster = clusterOf(labels);
  if (cluster === undefined) return namedIn(containerName, labels);
  return {
    ...namedIn(
      containerName,
      labels.filter((label) => WORD.test(label.slice(label.indexOf('=') + 1))),
    ),
    cluster,
  };
}

/** Whether rules can contain the name. One that another cluster has chosen could otherwise add peers to them. */
export function isWritable({ cluster, subject }: Named): boolean {
  return cluster === undefined || subject.split('/').every((part) => WORD.test(part));
}

function namedIn(containerName: string, labels: readonly string[]): Named {
  const valuesOf = (key: string): string[] =>
    labels
      .filter((label) => label[key.length] === '=' && label.startsWith(key))
      .map((label) => label.slice(key.length + 1));
  const networks = valuesOf(NETWORK_LABEL);
  for (const [serviceKey, projectKey] of [
    [SERVICE_LABELS[0], PROJECT_LABEL],
    [SERVICE_LABELS[1], STACK_LABEL],
    [WORKLOAD_LABEL, POD_NAMESPACE_LABEL],
  ] as const) {
    const [[subject], [project]] = [valuesOf(serviceKey), valuesOf(projectKey)];
    if (subject === undefined) continue;
    const selector = { [serviceKey]: subject, ...(project !== undefined && { [projectKey]: project }) };
    return { subject, isService: true, selector, networks, ...(project !== undefined && { project }) };
  }
  const [project] = valuesOf(POD_NAMESPACE_LABEL);
  const selector = { [NAME_LABEL]: containerName };
  return {
    subject: containerName,
    isService: false,
    selector,
    networks,
    ...(project !== undefined && { project }),
  };
}

export function isPod({ subject, selector }: Named): boolean {
  return WORKLOAD_LABEL in selector || (NAME_LABEL in selector && isPodName(subject));
}
