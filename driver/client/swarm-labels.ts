/** Finds weir's labels on Swarm services. Docker does not pass the labels of a service to its containers. */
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
    const own = TaskTemplate?.ContainerSpec?.Labels ?? {};
    const ignored = CONTAINER_LABELS.map(({ key }) => key).filter(
      (key) => Labels?.[key] !== undefined && own[key] === undefined,
    );
    if (ignored.length === 0) return [];
    return `${ignored.join(', ')} of the Swarm service ${Name} has no effect: use --container-label, or labels instead of deploy.labels`;
  });
}
