/**
 * Connects floating addresses to the agent. A floating address is an IP address that belongs to a service and not to
 * one host, so that clients still reach the service when a host fails. The user defines pools of them, called "ranges",
 * with `weir floating add`. One host "holds" an address: it configures the address on an interface, and announces it to
 * the network. The datapath forwards the packets.
 *
 * This file defines three subsystems. The first loads the ranges and gives services their addresses, the second decides
 * which addresses this host holds, and the third keeps connections open when an address moves. It also copies this
 * host's ranges into a cluster that the host creates or joins.
 *
 * Guarantees: an address of a range is reserved for one service. The shared store (etcd) is needed only to change a
 * range, or to reserve a further address. The kernel gets an address only after the datapath has closed its unpublished
 * ports. If two hosts cannot reach each other, both hold an address rather than neither.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Listeners,
  monotonicClock,
  monotonicClock as clock,
  type Subsystem,
  UserError,
} from '../../base/core/index.ts';
import { defineSubsystem, type Feature, type InputsOf, storeSubsystem } from '../../base/feature/index.ts';
import { isContained, Netlink } from '../../base/kernel/index.ts';
import type { Store } from '../../base/kvstore/index.ts';
import { clusterSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import { ANSWER_MS } from '../../cluster/index.ts';
import { Handover, restoreTcpTracking } from '../../network/datapath/index.ts';
import {
  datapathSubsystem,
  enforcementSubsystem,
  extensionsSubsystem,
  networksSubsystem,
  readySubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { clusterRanges } from '../../network/index.ts';
import type { FloatingPorts } from '../../network/service/index.ts';
import { hostHealthSubsystem, multiHostSubsystem } from '../multi-host/feature.ts';
import { birdStatus } from './bird.ts';
import { FloatingCommands, RANGE_QUESTION } from './commands.ts';
import { AddressView, Devices, EDGE_DEVICE, removeFloatingAddresses } from './devices.ts';
import { type Ask, REPORT_QUESTION } from './exchange.ts';
import { Floating } from './floating.ts';
import { RangeCheck } from './range-check.ts';
import { isRange, isSameRange, overlaps, spanText } from './range.ts';
import { type OtherHosts, Reports } from './reports.ts';
import { keepReservations } from './reservations.ts';
import { deleteService, floatingMetrics, floatingRoutes } from './routes.ts';
import { ServiceAddresses } from './service-addresses.ts';
import { floatingSettings } from './settings.ts';
import { type Change, FloatingTable, isReservation, PREFIX, readChange } from './table.ts';

/**
 * How long an agent may be stopped before other hosts take over its floating addresses. It is longer than a restart
 * takes. It is shorter than the remaining lifetime of these addresses, after which the kernel of that host removes
 * them.
 */
const STOPPED_SECONDS = 20;

/**
 * Lists the ports that another feature has on floating addresses, such as those of Kubernetes Services. The subsystem
 * that adds such a source must be opened before `floatingSubsystem`.
 */
interface OtherFrontends {
  list: FloatingPorts['list'];
  onChange: Listeners;
}

/** The ranges of floating addresses, from which services get theirs. `floatingSubsystem` holds and announces them. */
export const floatingTableSubsystem = defineSubsystem({
  name: 'ranges of floating addresses',
  needs: [storeSubsystem, clusterSubsystem, extensionsSubsystem, datapathSubsystem, hostHealthSubsystem],
  precedes: [servicesSubsystem],
  open: ({ store, cluster, extensions, datapath, health, log }) => {
    const netlink = Netlink.open();
    const table = new FloatingTable(store, cluster?.store);
    const hosts: OtherHosts = {
      names: () => [...(datapath.hosts.facts?.keys() ?? [])],
      // `idleSeconds` is the time since that host's agent has sent a probe, and so grows while the agent is stopped.
      isLive: (name, boot) =>
        health?.isLost(name, boot) === false && (health.of(name)?.reply?.idleSeconds ?? 0) < STOPPED_SECONDS,
      addresses: () =>
        [...(datapath.hosts.facts ?? [])].flatMap(([name, { address, addresses = [] }]) =>
          [address, ...addresses].map((each): [string, string] => [name, each]),
        ),
    };
    const reports = new Reports(hosts, monotonicClock);
    const ownAddresses = (): string[] => new AddressView(netlink).ordinary.map(({ address }) => address);
    const addresses = new ServiceAddresses({
      table,
      reports,
      hosts,
      ownAddresses,
      log: log.child('floating'),
    });
    extensions.floatingAddresses.set(addresses);
    const otherFrontends: OtherFrontends[] = [];
    return {
      otherFrontends,
      floatingRanges: { table, reports, hosts, addresses, netlink },
      restore: () => table.load(),
      close: () => netlink.close(),
    };
  },
});

const NEEDS = [
  clusterSubsystem,
  networksSubsystem,
  datapathSubsystem,
  hostHealthSubsystem,
  floatingTableSubsystem,
  servicesSubsystem,
  floatingSettings,
  extensionsSubsystem,
  questionsSubsystem,
  multiHostSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

/** Holds and announces floating addresses. They stay on their devices when the agent stops. */
export const floatingSubsystem = defineSubsystem({
  name: 'floating addresses',
  needs: NEEDS,
  precedes: [enforcementSubsystem], // so that addresses on devices stay protected when the services are written
  open: (inputs) => {
    const { config, supervisor, datapath, networks, health, services, questions, floatingRanges } = inputs;
    const { table, reports, netlink } = floatingRanges;
    // A host that does not answer cannot object to a range or defend an address, so it gets the full timeout.
    const ask: Ask = (host, question, body, fullMs = ANSWER_MS) =>
      questions.ask(host, question, body, { fullMs });
    const devices = new Devices({ netlink, uplinks: () => datapath.uplinks.current });
    // An agent that runs in a container, as the managed plugin does, does not run the user's program from the setting
    // `floating-hook`.
    const hook = isContained() ? undefined : config.floatingHook;
    const sharedOptions = {
      ...floatingRanges,
      node: config.nodeName,
      ports: floatingPortSource(inputs),
      devices,
      ask,
      supervisor,
      clock,
    };
    const floating = new Floating({
      ...sharedOptions,
      hook,
      protect: (addresses) => datapath.floating.set(addresses),
      boot: () => health?.boot,
      log: inputs.log.child('floating'),
    });
    const check = new RangeCheck({
      ...sharedOptions,
      hasHook: hook !== undefined,
      containerCidrs: () => containerCidrs(inputs),
    });
    const floatingCommands = new FloatingCommands({
      ...sharedOptions,
      check,
      uses: () => floating.uses(),
      isSpanned: (network) => networks.isSpanned(network),
    });
    const reservations = keepReservations({ ...sharedOptions, shared: inputs.cluster?.store });
    questions.handle(REPORT_QUESTION, floating.exchange.answer.bind(floating.exchange));
    questions.handle(RANGE_QUESTION, check.inspect.bind(check));
    table.onChange.add(() => services.floating.refresh());
    for (const event of [
      services.floating.onChange,
      ...inputs.otherFrontends.map(({ onChange }) => onChange),
    ])
      event.add(() => floating.notePorts());
    for (const event of [table.onChange, reports.onChange, health?.onChange])
      event?.add(() => floating.wake());
    return {
      ...addToAgent(inputs, floating, floatingCommands),
      ...describeFloating(floating, config.nodeName),
      restore: () => floating.restore(),
      serve: async () => {
        floating.serve();
        await reservations.serve();
      },
      close: async () => {
        await floating.close();
        await reservations.close();
      },
    };
  },
});

/**
 * Returns the lines of `weir status`, and `floatingHolders`, with which the host firewall finds the hosts that hold an
 * address.
 */
function describeFloating(
  floating: Floating,
  node: string,
): Pick<Subsystem, 'status'> & { floatingHolders: (address: string) => readonly string[] } {
  const askBird = birdStatus();
  const isRoutedHere = (): boolean =>
    floating.ranges.some(
      ({ announce, hosts }) => announce === 'route' && (hosts.length === 0 || hosts.includes(node)),
    );
  return {
    floatingHolders: (address) => floating.list().find((each) => each.address === address)?.hosts ?? [],
    status: {
      floating: () => (floating.isInUse ? floating.status() : undefined),
      bgp: () => (isRoutedHere() ? askBird() : undefined),
    },
  };
}

/** Hooks into the deletion of services and into joining a cluster, and returns the API routes and the metrics. */
function addToAgent(
  { config, services, extensions, membershipHooks }: Inputs,
  floating: Floating,
  floatingCommands: FloatingCommands,
): Pick<Subsystem, 'routes' | 'metrics'> {
  const parts = { config, services, floating, floatingCommands };
  extensions.serviceDeleter.set(
    (remove) =>
      (...service) =>
        deleteService(parts, remove, ...service),
  );
  membershipHooks.data.push({ requireJoinable, share: shareRanges });
  return { routes: floatingRoutes(parts), metrics: () => floatingMetrics(parts) };
}

function floatingPortSource({ services, otherFrontends }: Inputs): Pick<FloatingPorts, 'list' | 'declared'> {
  return {
    list: () => [...services.floating.list(), ...otherFrontends.flatMap(({ list }) => list())],
    declared: () => services.floating.declared(),
  };
}

function containerCidrs({ config, networks }: Inputs): string[] {
  return [...clusterRanges(config).map(({ cidr }) => cidr), ...networks.list().flatMap(({ pools }) => pools)];
}

/** Keeps connections to floating addresses open when they move between the hosts of a cluster. */
export const handoverSubsystem = defineSubsystem({
  name: 'handover of connections',
  needs: [datapathSubsystem, hostHealthSubsystem, readySubsystem],
  open: ({ config: { runDir }, log, supervisor, datapath, health }) => {
    const isLost = (node: string): boolean => health?.isLost(node) ?? true;
    const handover = new Handover({ datapath, isLost, runDir, log, supervisor });
    return {
      serve: () => {
        if (health === undefined) return void restoreTcpTracking(runDir);
        datapath.floating.onChange.add(() => handover.update());
        health.onChange.add(() => handover.update());
        handover.update();
      },
      close: () => handover.close(),
    };
  },
});

// Moves the ranges of a host into the cluster that it creates or joins.

/** Rejects with UserError FLOATING_EXISTS if a range or an address of this host has another meaning in the cluster. */
export async function requireJoinable(local: Store, shared: Store): Promise<void> {
  const own = (await local.list(PREFIX)).map(readChange);
  const ofCluster = own.length === 0 ? [] : (await shared.list(PREFIX)).map(readChange);
  for (const entry of own) for (const other of ofCluster) requireCompatible(entry, other);
}

/** Writes the entries of this host that the cluster lacks or has deleted. */
export async function shareRanges(local: Store, shared: Store): Promise<void> {
  for (const { key, value } of await local.list(PREFIX)) {
    const found = await shared.get(key);
    if (found === undefined || readChange(found).value === undefined)
      await shared.compareAndSwap(key, value, found?.revision ?? 0);
  }
}

/**
 * Throws FLOATING_EXISTS if an entry of this host and one of the cluster are conflicting ranges, or reserve one address
 * for different services.
 */
function requireCompatible({ key, value: own }: Change, { key: otherKey, value: other }: Change): void {
  const refusal = (message: string): UserError =>
    new UserError('FLOATING_EXISTS', message, {
      hint: `stop its services on this host, and run \`weir floating delete ${key.split('/').at(-1)}\``,
    });
  if (isRange(own) && isRange(other) && (key === otherKey ? !isSameRange(own, other) : overlaps(own, other)))
    throw refusal(
      `range ${own.name} of this host conflicts with range ${other.name} of the cluster, ${spanText(other)} by ${other.announce}`,
    );
  if (key === otherKey && isReservation(own) && isReservation(other) && !isDeepStrictEqual(own, other))
    throw refusal(
      `the floating address of service ${own.service} belongs to service ${other.service} on network ${other.network} in the cluster`,
    );
}

export const floatingFeature: Feature = {
  subsystems: [floatingSubsystem, handoverSubsystem],
  // This runs before the datapath is removed. Without the datapath, the addresses would expose all ports of the host.
  cleanUp: async () => {
    const netlink = Netlink.open();
    const hadDevice = netlink.link(EDGE_DEVICE) !== undefined;
    const count = await removeFloatingAddresses(netlink).finally(() => netlink.close());
    return [
      ...(count > 0 ? [`floating addresses removed: ${count}`] : []),
      ...(hadDevice ? [`device ${EDGE_DEVICE} removed`] : []),
    ];
  },
};
