/** Derives the labels of a pod's identity. */
import {
  isDerivedPodKey,
  namedPortKey,
  NAMESPACE_LABEL_PREFIX,
  POD_NAMESPACE_KEY,
  SERVICE_ACCOUNT_KEY,
  WORKLOAD_KEY,
  WORKLOAD_KIND_KEY,
} from '../../../base/identity/index.ts';
import type { Namespace, Pod } from './kinds.ts';

const MAX_VALUE = 63;

/** Returns them by key, without their source. */
export function labelsOfPod(pod: Pod, namespaceName: string, namespace: Namespace): Record<string, string> {
  const { serviceAccount, workload } = pod;
  return {
    ...Object.fromEntries([
      ...Object.entries(pod.labels).filter(([key]) => !isDerivedPodKey(key)),
      ...Object.entries(namespace.labels).map(([key, value]) => [NAMESPACE_LABEL_PREFIX + key, value]),
      // as in Kubernetes, the first port with a name counts
      ...pod.ports
        .toReversed()
        .map(({ protocol, name, number }) => [namedPortKey(protocol, name), `${number}`]),
    ]),
    [POD_NAMESPACE_KEY]: namespaceName,
    ...(serviceAccount !== '' && { [SERVICE_ACCOUNT_KEY]: serviceAccount }),
    ...(workload && { [WORKLOAD_KEY]: asValue(workload.name), [WORKLOAD_KIND_KEY]: workload.kind }),
  };
}

/** Shortens a name to a value that selectors can have. */
function asValue(name: string): string {
  return name.slice(0, MAX_VALUE).replace(/[^a-z\d]+$/i, '');
}
