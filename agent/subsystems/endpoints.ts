/** Endpoints of containers, and the metadata of these containers from Docker's API and files. */
import { dirname, join } from 'node:path';
import { backgroundTasks, monotonicClock } from '../../base/index.ts';
import type { Checks, Subsystem } from '../../base/index.ts';
import { ContainerInterfaces, SandboxRoutes } from '../../datapath/index.ts';
import {
  AddressClaimants,
  checkDockerFiles,
  containerdFolder,
  DockerClient,
  DockerFiles,
  dockerFolder,
  dockerStatus,
  DockerImageFiles,
  DockerRuntime,
  LabelSync,
  OwnLabels,
  Reconciler,
  releaseLostAddresses,
} from '../../driver/index.ts';
import { Endpoints, endpointsStatus, withSecretLabel } from '../../endpoint/index.ts';
import type { ContainerStates } from '../../driver/index.ts';
import { LabelFilter } from '../../identity/index.ts';
import type { Parts } from '../parts.ts';
import type { Environment } from '../subsystem.ts';
import { startChecksumGuard } from './checksum-guard.ts';
import { openRouters } from './routers.ts';

type DockerParts = Pick<Parts, 'docker' | 'files' | 'runtime' | 'endpoints' | 'claimants'>;

function openDocker(
  { config, log }: Pick<Environment, 'config' | 'log'>,
  records: Parts['store'],
): Pick<Parts, 'docker' | 'files'> {
  const images = new DockerImageFiles({ folder: dockerFolder, containerdFolder });
  const labels = new OwnLabels({
    records,
    files: images,
    mode: config.imageLabels,
    log: log.child('driver'),
  });
  return {
    docker: new DockerClient({ socketPath: config.dockerSocket, labels }),
    files: new DockerFiles({ folder: dockerFolder, labels }),
  };
}

type Used = Pick<
  Parts,
  'store' | 'networks' | 'ipam' | 'identities' | 'datapath' | 'services' | 'containers'
> &
  Pick<Parts, 'policy' | 'revisions' | 'policyLabels' | 'secrets' | 'allowTable'>;

export function openEndpoints({ config, log }: Environment, parts: Used): Subsystem & DockerParts {
  const { store, networks, ipam, identities, datapath, services, containers } = parts;
  const { policy, revisions, policyLabels } = parts;
  const { docker, files } = openDocker({ config, log }, store);
  if (containers !== undefined) containers.own.aliasesOf = (id, network) => files.aliasesOf(id, network);
  const namespaces = join(dirname(config.dockerSocket), 'docker/netns');
  const runtime = new DockerRuntime({ docker, files, namespaces });
  const routers = openRouters(
    parts,
    withSecretLabel(parts, policyLabels.before(services)),
    log.child('driver'),
  );
  const endpoints = new Endpoints({
    records: store,
    networks,
    datapath: containers?.publishing(datapath) ?? datapath,
    identities,
    filter: LabelFilter.parse(config.labels),
    runtime,
    routing: new SandboxRoutes((sandbox) => runtime.namespaceOf(sandbox), datapath.localSegments),
    membership: routers.membership,
    hasName: (name) => policyLabels.hasName(name),
    allowIn: (sandbox) => parts.allowTable.identityIn(sandbox),
    onOwner: (address, container) => ipam.assign(address, container),
    log: log.child('driver'),
    now: () => monotonicClock.now(),
  });
  const claimants = new AddressClaimants({ docker, folder: dockerFolder, networks, endpoints });
  datapath.onLinkChange.add(() => endpoints.completeRoutes());
  const restore = async (): Promise<void> => {
    await endpoints.restore();
    await docker.labels.load(endpoints.containers());
    await services.open();
    routers.commit();
    // The policy and all endpoints are restored, so any other entry in the datapath is leaked and is removed here.
    await datapath.commit();
    const interfaces = new ContainerInterfaces(({ addresses: [address = ''] }) => {
      const sandbox = endpoints.sandboxOf(address);
      return sandbox === undefined ? undefined : runtime.namespaceOf(sandbox);
    });
    startChecksumGuard(datapath, interfaces);
    routers.start(interfaces);
    revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules);
    policyLabels.onNames.add((names) => endpoints.updateNames(names));
  };
  const status: Checks = {
    docker: () => dockerStatus(docker, config.dockerSocket),
    endpoints: () => endpointsStatus(endpoints),
  };
  return { docker, files, runtime, endpoints, claimants, status, restore };
}

/** Watches Docker for container names, missing labels, and endpoints that were removed without a call to the driver. */
export function openDockerSync(
  { log, supervisor }: Environment,
  {
    docker,
    files,
    claimants,
    networks,
    endpoints,
    ipam,
    states,
  }: DockerParts & Pick<Parts, 'networks' | 'ipam'> & { states: ContainerStates },
): Subsystem {
  const labels = new LabelSync({ docker, labels: docker.labels, supervisor, log: log.child('driver') });
  const reconciler = new Reconciler({
    docker,
    networks,
    endpoints,
    onConnect: () => {
      states.handleConnect();
      labels.handleConnect();
    },
    onContainerEvent: (event) => {
      states.handleEvent(event);
      claimants.handleEvent(event);
      void labels.handleEvent(event);
    },
    onEndpointLost: ({ ipv4, ipv6 }) => ipam.releaseLost([ipv4, ipv6]),
    log: log.child('driver'),
    supervisor,
  });
  const tasks = backgroundTasks(supervisor, [
    checkDockerFiles({ docker, files }),
    releaseLostAddresses({ docker, ipam, endpoints, log: log.child('ipam') }),
  ]);
  const serve = (): void => {
    reconciler.start();
    void tasks.serve();
  };
  const close = async (): Promise<void> => {
    await tasks.close();
    await reconciler.stop();
    await labels.stop();
  };
  return { serve, close };
}
