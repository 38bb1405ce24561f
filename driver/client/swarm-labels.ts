/**
 * Users configure weir with labels on containers. In Docker Swarm, it is easy to put such a label on the service
 * instead (`deploy.labels`), where it has no effect: Docker does not pass a service's labels to its containers. This
 * file finds that mistake, so that `weir status` can warn about it.
 */
import { CONTAINER_LABELS } from '../../base/core/index.ts';

/** The fields of Docker's ServiceSpec that have labels. */
export interface SwarmSpec {
  Name: string;
  Labels?: Record<string, string> | null;
  TaskTemplate?: { ContainerSpec?: { Labels?: Record<string, string> | null } };
}

/** Returns a warning for each service with a label of weir that its containers lack. */
export function ignoredSwarmLabels(specs: readonly SwarmSpec[]): string[] {
  return specs.flatMap(({ Name, Labels, TaskTemplate }) => {
    const containerLabels = TaskTemplate?.ContainerSpec?.Labels ?? {};
    const ignored = CONTAINER_LABELS.map(({ key }) => key).filter(
      (key) => Labels?.[key] !== undefined && containerLabels[key] === undefined,
    );
    if (ignored.length === 0) return [];
    return `${ignored.join(', ')} of the Swarm service ${Name} has no effect: use --container-label, or labels instead of deploy.labels`;
  });
}
