import {
  labelledCluster,
  isPodName,
  NAME_LABEL,
  NETWORK_LABEL,
  POD_NAMESPACE_LABEL,
  WORKLOAD_LABEL,
} from '../base/identity/index.ts';
import { labelValues, serviceSelector } from '../policy/index.ts';
import type { Named } from './seen-connection.ts';

const WORD = /^[a-z\d]([-\w.]{0,61}[a-z\d])?$/i;

/** Returns how rules name a container: as its service, if it has one. A pod's service is its workload, and its project its namespace. */
export function namedBy(containerName: string, labels: readonly string[]): Named {
  const cluster = labelledCluster(labels);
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
  const networks = labelValues(labels, NETWORK_LABEL);
  const selector = serviceSelector({ labels }) ?? { [NAME_LABEL]: containerName };
  const isService = !(NAME_LABEL in selector);
  const [subject = '', ofService] = Object.values(selector);
  const project = isService ? ofService : labelValues(labels, POD_NAMESPACE_LABEL)[0];
  return { subject, isService, selector, networks, ...(project !== undefined && { project }) };
}

export function isPod({ subject, selector }: Named): boolean {
  return WORKLOAD_LABEL in selector || (NAME_LABEL in selector && isPodName(subject));
}
