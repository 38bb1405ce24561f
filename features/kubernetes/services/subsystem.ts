/**
 * Connects Kubernetes' Services (services.ts) to the agent, which serves them in place of kube-proxy. This file
 * supplies the host's addresses and ports, and runs two tasks: one writes Services again after those have changed or a
 * write has failed, and one gives LoadBalancers their floating addresses, which move to another host when one fails.
 * The Services stay in force when the agent stops.
 */
import { ipFamily, prefixAround, type Subsystem, type Task, UserError } from '../../../base/core/index.ts';
import { defineSubsystem, type InputsOf } from '../../../base/feature/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import { boundAddresses, holdPort, MapFullError } from '../../../base/kernel/index.ts';
import { SIZABLE } from '../../../bpf/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  enforcementSubsystem,
  extensionsSubsystem,
  networksSubsystem,
} from '../../../network/feature.ts';
import { floatingSubsystem, floatingTableSubsystem } from '../../floating/feature.ts';
import { multiHostSubsystem } from '../../multi-host/feature.ts';
import { type Kubernetes, kubernetesSubsystem } from '../view-subsystem.ts';
import type { AddressFacts } from './addresses.ts';
import type { Services, ServicesOptions } from './services.ts';

const CHECK_MS = 2_000;
const FLOATING_RETRY_MS = 5_000;
/**
 * Any node can reserve a LoadBalancer's floating address. Each waits this much longer than the previous one in the
 * order of names, so that usually only the first does it.
 */
const STAGGER_MS = 500;
const MAX_STAGGER_STEPS = 10;

const NEEDS = [
  extensionsSubsystem,
  kubernetesSubsystem,
  networksSubsystem,
  datapathSubsystem,
  floatingTableSubsystem,
  endpointsSubsystem, // containers keep their published ports
  multiHostSubsystem, // the addresses of other hosts are known
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const kubernetesServicesSubsystem = defineSubsystem({
  name: 'Services of Kubernetes',
  needs: NEEDS,
  precedes: [floatingSubsystem, enforcementSubsystem],
  open: (inputs): Subsystem => {
    const { kubernetes, datapath, networks, floatingRanges, supervisor } = inputs;
    if (kubernetes === undefined) return {};
    const services = new kubernetes.code.Services({
      ...kubernetes,
      balancer: datapath.balancer,
      floating: floatingRanges,
      hasContainer: (address) => datapath.object.maps.endpoint.get(address) !== undefined,
      ...portChecks(inputs),
      log: inputs.log.child('kubernetes'),
    });
    let [plannedState, tasks] = ['', [] as Task[]];
    const trusted = followTrusted(kubernetes);
    const facts = (): Omit<AddressFacts, 'bridges'> => ({
      ...addressFacts(inputs, kubernetes),
      server: kubernetes.view.server,
      trustedNamespaces: trusted(),
    });
    const stateOf = (): string => JSON.stringify([facts(), floatingRanges.table.ranges]);
    const allFacts = (): AddressFacts => ({ ...facts(), bridges: bridgeSubnets(inputs) });
    // Plans all Services again if addresses, ranges or trusted namespaces have changed. Otherwise it only retries.
    const check = (): void => {
      services.nodeHealth?.listen();
      const state = stateOf();
      if (state === plannedState) return services.retry();
      services.review(allFacts());
      plannedState = state;
    };
    const restore = (): void => {
      plannedState = stateOf();
      // throwing this error makes the agent start again with a larger map
      const full = services.restore(allFacts()).find(isSizableMapFull);
      if (full !== undefined) throw full;
    };
    const serve = (): void => {
      const checking = supervisor.start({
        name: 'check the Services of Kubernetes',
        everyMs: CHECK_MS,
        run: check,
      });
      for (const event of [networks.onChange, datapath.ipcache.onNodes]) event.add(() => checking.wake());
      tasks = kubernetes.nodeName === undefined ? [checking] : [checking, keepFloating(inputs, services)];
    };
    const close = async (): Promise<void> => {
      services.close();
      await Promise.all(tasks.map((task) => task.stop()));
    };
    const status = { 'kubernetes-services': () => services.status() };
    addToHost(inputs, services);
    return { status, restore, serve, close };
  },
});

/** Registers the Services with the agent, so that its API lists them, and refuses to change them. */
function addToHost({ extensions, otherFrontends }: Inputs, services: Services): void {
  otherFrontends.push({ list: () => services.floatingFrontends(), onChange: services.onFloating });
  extensions.otherServices.push({
    list: () => services.list(),
    serviceAt: (address) => services.serviceAt(address),
    requireOwn: (key, verb) => {
      if (!services.has(key)) return;
      const [namespace, name] = key.split('/');
      throw new UserError('SERVICE_IN_USE', `Kubernetes declares service ${key}`, {
        hint: `use \`kubectl ${verb} service --namespace ${namespace} ${name}\``,
      });
    },
  });
}

/**
 * Starts the task that gives LoadBalancers their floating addresses. `pendingSince` is when the task first found work
 * to do.
 */
function keepFloating({ config, supervisor, floatingRanges }: Inputs, services: Services): Task {
  const { table, hosts } = floatingRanges;
  let pendingSince: number | undefined;
  const run = async (): Promise<number | undefined> => {
    const pending = services.isKnown ? services.floating.pending() : [];
    if (pending.length === 0) return (pendingSince = undefined);
    const earlierHosts = hosts.names().filter((name) => name < config.nodeName && hosts.isLive(name));
    const wait =
      (pendingSince ??= performance.now()) +
      Math.min(earlierHosts.length, MAX_STAGGER_STEPS) * STAGGER_MS -
      performance.now();
    if (wait > 0) return wait;
    for (const key of pending) await services.floating.settle(key);
    return FLOATING_RETRY_MS;
  };
  const task = supervisor.start({ name: 'give floating addresses to LoadBalancers', run });
  table.onChange.add(() => {
    services.reviewFloating();
    task.wake();
  });
  services.onFloating.add(() => task.wake());
  return task;
}

/** Returns a function that lists the namespaces that may use `externalIPs`. Only nodes serve those. */
function followTrusted({ view, code, nodeName }: Kubernetes): () => string[] {
  const namespaces = nodeName === undefined ? undefined : view.watch(code.NAMESPACES);
  return () =>
    [...(namespaces?.entries() ?? [])].flatMap(([name, { labels }]) =>
      labels[code.EXTERNAL_IPS_LABEL] === 'allow' ? name : [],
    );
}

/** Collects the addresses of hosts and networks. Skips link-local ones, which come and go with containers. */
function addressFacts(
  { datapath, networks }: Inputs,
  { code }: Kubernetes,
): Omit<AddressFacts, 'bridges' | 'trustedNamespaces'> {
  const { host, nodes, cluster, external } = datapath.ipcache.sources;
  return {
    host: host.filter((address) => code.specialAddressKind(address) === undefined),
    nodes: nodes.map(({ address }) => address),
    main: [
      ...new Set(nodes.map((node) => node.host)),
      ...datapath.uplinks.current.flatMap(({ ipv4, ipv6 }) => [ipv4 ?? [], ipv6 ?? []].flat()),
    ],
    cluster,
    external,
    otherNetworks: networks.list().flatMap(({ name, pools }) => (name === POD_NETWORK ? [] : pools)),
  };
}

/** Returns the subnets of the host's bridges. They change only together with the addresses of the host. */
function bridgeSubnets({ datapath, floatingRanges: { netlink } }: Inputs): string[] {
  const uplinks = datapath.uplinks.current.map(({ ifindex }) => ifindex);
  const bridges = netlink
    .links()
    .flatMap(({ index, kind }) => (kind === 'bridge' && !uplinks.includes(index) ? index : []));
  return netlink
    .addresses()
    .filter(({ ifindex, scope }) => scope === 'global' && bridges.includes(ifindex))
    .map(({ address, length }) => prefixAround(address, length).text);
}

/**
 * Returns the checks of the host's ports. As with kube-proxy, a load balancer takes precedence over a pod's `hostPort`:
 * k3s gives each load balancer a pod with its ports.
 */
function portChecks({ datapath, endpoints }: Inputs): Pick<ServicesOptions, 'isFree' | 'isBound'> {
  const isOfPod = (address: string, port: number, protocol: string): boolean => {
    const any = ipFamily(address) === 4 ? '0.0.0.0' : '::';
    const published = datapath.ports
      .list()
      .find((each) => each.hostAddress === any && each.hostPort === port && each.protocol === protocol);
    const id = published && datapath.endpoints.get(published.key)?.owner?.containerId;
    return (
      id !== undefined && endpoints.containers().some((each) => each.id === id && each.pod !== undefined)
    );
  };
  return {
    isFree: (address, { port, protocol }) =>
      protocol === 'sctp' || canBind({ address, port, protocol }) || isOfPod(address, port, protocol),
    // try to bind first, because the list of sockets may be long
    isBound: (address, { port, protocol }) =>
      protocol !== 'sctp' &&
      !canBind({ address, port, protocol }) &&
      boundAddresses({ port, protocol }).includes(address),
  };
}

function canBind(port: Parameters<typeof holdPort>[0]): boolean {
  try {
    holdPort(port)[Symbol.dispose]();
    return true;
  } catch {
    return false;
  }
}

function isSizableMapFull(error: unknown): error is MapFullError {
  return error instanceof MapFullError && SIZABLE.some((name) => error.map === `weir_${name}`);
}
