/** Services: their registry, and the tasks that follow the health of their backends. */
import { backgroundTasks } from '../../base/index.ts';
import type { Checks, Subsystem } from '../../base/index.ts';
import { ContainerStates, readSwarmServices } from '../../driver/index.ts';
import { checkBackends, ServiceCommands, ServiceRegistry, servicesStatus } from '../../service/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';

/** Time between attempts to publish a port of the host that another process has. */
const PUBLISH_MS = 5_000;
const COLLECT_MS = 600_000;

/** Opens the registry. `openEndpoints` puts the services into force after the containers are restored. */
export function openServices(
  { log }: Environment,
  { store, networks, ipam, datapath }: Pick<Parts, 'store' | 'networks' | 'ipam' | 'datapath'>,
): Subsystem & Pick<Parts, 'services' | 'serviceCommands'> {
  const addresses = {
    reserve: (subnet: string, service: string) => ipam.reserveService(subnet, service),
    release: (address: string) => ipam.releaseService(address),
  };
  const { balancer, names } = datapath;
  const services = new ServiceRegistry({
    records: store,
    networks,
    addresses,
    balancer,
    names,
    log: log.child('service'),
  });
  networks.onChange.add(() => services.networksChanged());
  datapath.services.onWanted.add((port, protocol) => services.releasePort(port, protocol));
  const serviceCommands = new ServiceCommands(services, networks);
  const status: Checks = { services: () => servicesStatus(services, datapath) };
  return { services, serviceCommands, status, restore: () => services.load() };
}

/** Follows containers by Docker's events, and checks backends outside of Docker. */
export function openServiceTasks(
  { config, supervisor }: Environment,
  { docker, files, services }: Pick<Parts, 'docker' | 'files' | 'services'>,
): Subsystem & { states: ContainerStates } {
  const states = new ContainerStates({
    docker,
    isUsable: (id) => files.isUsable(id),
    hasEnded: (id) => files.hasEnded(id),
    containers: () => services.containers(),
    stateOf: (id) => services.containerState(id),
    onState: (id, state) => services.setContainerState(id, state),
  });
  services.onNewBackends.add((ids) => states.refresh(ids));
  const publish = {
    name: 'publish ports of services',
    everyMs: PUBLISH_MS,
    run: () => services.publishAgain(),
  };
  const collect = {
    name: 'remove unused services',
    everyMs: COLLECT_MS,
    run: () => services.removeUnused(),
  };
  const tasks = [states.task(), checkBackends(services), publish, collect];
  // Docker has virtual addresses only on networks whose driver has global scope.
  if (config.scope === 'global')
    tasks.push(
      readSwarmServices({
        docker,
        networks: () => services.unreportedNetworks(),
        onServices: (networkId, found) => services.setVirtualServices(networkId, found),
      }),
    );
  return { states, restore: () => states.excludeEnded(), ...backgroundTasks(supervisor, tasks) };
}
