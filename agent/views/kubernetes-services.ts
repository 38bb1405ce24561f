/** Adds the Services of Kubernetes to the API. It lists them, and refuses to change them. */
import { UserError } from '../../base/core/index.ts';
import type { Services } from '../../features/kubernetes/index.ts';
import type { AgentState } from '../api/state.ts';

type ServiceCalls = Pick<AgentState, 'services' | 'createService' | 'updateService' | 'deleteService'>;

export function kubernetesServiceCalls(
  calls: ServiceCalls,
  services: Services | undefined,
): Partial<ServiceCalls> {
  if (services === undefined) return {};
  const unlessOfKubernetes = <T>(key: string, verb: string, call: () => T): T => {
    if (!services.has(key)) return call();
    const [namespace, name] = key.split('/');
    throw new UserError('SERVICE_IN_USE', `Kubernetes declares service ${key}`, {
      hint: `use \`kubectl ${verb} service --namespace ${namespace} ${name}\``,
    });
  };
  return {
    services: async () => [...(await calls.services()), ...services.list()],
    createService: (spec) => unlessOfKubernetes(spec.name, 'edit', () => calls.createService(spec)),
    updateService: (spec) => unlessOfKubernetes(spec.name, 'edit', () => calls.updateService(spec)),
    deleteService: (name, where) =>
      unlessOfKubernetes(name, 'delete', () => calls.deleteService(name, where)),
  };
}
