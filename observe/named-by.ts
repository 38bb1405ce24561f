/**
 * Finds the name by which `weir policy suggest` and `weir observe` refer to a container, from its labels. Replicas come
 * and go, so that name, the `subject`, is the container's service or series if it has one, and else the container's own name. For
 * example, the container `shop-web-1` of Compose becomes the subject `web` in the project `shop`.
 *
 * A container may belong to another weir cluster that is connected to this one. That cluster is not trusted, so its
 * names are checked before they can appear in a rule.
 */
import {
  labelledCluster,
  isPodName,
  NAME_LABEL,
  NETWORK_LABEL,
  POD_NAMESPACE_LABEL,
  SERIES_LABEL,
  WORKLOAD_LABEL,
} from '../base/identity/index.ts';
import { labelValues, serviceSelector } from '../policy/index.ts';
import type { Named } from './seen-connection.ts';

/** A plain name. Labels of another cluster with any other value are ignored, because that cluster is not trusted. */
const WORD = /^[a-z\d]([-\w.]{0,61}[a-z\d])?$/i;

/**
 * Returns how rules name a container: as its service, if it has one. For a Kubernetes pod, the service is its workload,
 * and the project is its namespace.
 */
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

/** Whether a name is safe to write into a rule. Another cluster could choose a name that would add peers to the rule. */
export function isWritable({ cluster, subject }: Named): boolean {
  return cluster === undefined || subject.split('/').every((part) => WORD.test(part));
}

function namedIn(containerName: string, labels: readonly string[]): Named {
  const networks = labelValues(labels, NETWORK_LABEL);
  const [service, [series]] = [serviceSelector({ labels }), labelValues(labels, SERIES_LABEL)];
  const selector =
    service ?? (series === undefined ? { [NAME_LABEL]: containerName } : { [SERIES_LABEL]: series });
  const isService = service !== undefined;
  // The selector of a service has its name first, and then its project.
  const [subject = '', ofService] = Object.values(selector);
  const project = isService ? ofService : labelValues(labels, POD_NAMESPACE_LABEL)[0];
  return { subject, isService, selector, networks, ...(project !== undefined && { project }) };
}

export function isPod({ subject, selector }: Named): boolean {
  return WORKLOAD_LABEL in selector || (NAME_LABEL in selector && isPodName(subject));
}
