/**
 * Connects the support for container runtimes other than Docker to the agent. containerd, Nomad and Kubernetes call a
 * network plugin through CNI, and Podman calls one through netavark, its network tool. The subsystems here store the
 * interfaces of those containers, install the plugin's files, and answer its calls.
 *
 * The "relay" is the small program that runtimes run as the plugin, and that passes each call to the agent (relay.c).
 * An "attachment" is one interface of a container on a network.
 */
import { backgroundTasks, type Comparison, type Log, type Routes, type Task } from '../../base/core/index.ts';
import { defineSubsystem, type Feature, type InputsOf, storeSubsystem } from '../../base/feature/index.ts';
import { isContained, Netlink } from '../../base/kernel/index.ts';
import { networkCommandsSubsystem, ownNetworksSubsystem } from '../../driver/feature.ts';
import {
  byContainer,
  type Endpoints,
  type EnforcementSources,
  missingPorts,
  type Networks,
  unenforcedRules,
} from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  guestsSubsystem,
  networksSubsystem,
  readySubsystem,
  runtimeSubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { Attachments } from './attachments/attachments.ts';
import { ChangedLinks } from './attachments/changed-links.ts';
import { attachmentsStatus } from './attachments/status.ts';
import { AttachmentTable } from './attachments/table.ts';
import { ContainerdContainers } from './containerd/running.ts';
import { GuestSync } from './guest-sync.ts';
import { InstalledFiles } from './install/installed-files.ts';
import { Installer, requireAbsolutePaths } from './install/installer.ts';
import { findWorkload } from './labels/sources.ts';
import { NetavarkCalls } from './podman/netavark-calls.ts';
import { PodmanNetworks } from './podman/networks.ts';
import { QuadletUnits } from './podman/quadlet.ts';
import { PodmanContainers } from './podman/running.ts';
import { START_HOOK, StartHook } from './podman/start-hook.ts';
import { CniCalls } from './protocol/cni-calls.ts';
import { RELAY_FILES, RelaySocket } from './protocol/relay-socket.ts';
import { RELAY_PROGRAM } from './relay-program.ts';
import { Unreported } from './unreported.ts';

/**
 * The stored interfaces of these runtimes' containers. On a node, features/kubernetes adds to `podSources` the object
 * that looks up the labels of pods.
 */
export const attachmentsSubsystem = defineSubsystem({
  name: 'attachments',
  needs: [storeSubsystem, extensionsSubsystem],
  precedes: [runtimeSubsystem],
  open: async ({ store, extensions }) => {
    const attachmentTable = new AttachmentTable(store);
    await attachmentTable.load();
    extensions.otherRuntime.set(attachmentTable);
    const podSources: NonNullable<Parameters<typeof findWorkload>[2]>[] = [];
    return { attachmentTable, podSources };
  },
});

/** Manages the files of `weir cni install`. At its start, the agent updates the installed copies of the relay. */
export const cniFilesSubsystem = defineSubsystem({
  name: 'files for CNI',
  needs: [ownNetworksSubsystem, networkCommandsSubsystem],
  open: ({ config, supervisor, ownNetworks, networkCommands }) => {
    const cniInstaller = new Installer({
      program: RELAY_PROGRAM,
      stateDir: config.stateDir,
      runDir: config.runDir,
      isManagedPlugin: isContained(),
      hasNetwork: (name) => ownNetworks.named(name) !== undefined,
    });
    const task = { name: 'update the installed CNI plugin', run: () => cniInstaller.refresh() };
    const routes: Routes = {
      installCni: async ({ body, audit }) => {
        const request = body();
        requireAbsolutePaths(request, ['binDir', 'netavarkDir', 'confDir']);
        const result = await networkCommands.alone(() => cniInstaller.install(request));
        const files = result.files.flatMap(({ path, change, from }) =>
          change === 'written' || from !== undefined ? path : [],
        );
        if (files.length > 0) audit({ event: 'cni.install', files });
        return result;
      },
    };
    return { cniInstaller, routes, ...backgroundTasks(supervisor, [task]) };
  },
});

/** The interval at which ended containers are collected. The end of a container wakes the task earlier. */
const COLLECT_MS = 10_000;

const NEEDS = [
  networksSubsystem,
  datapathSubsystem,
  servicesSubsystem,
  runtimeSubsystem,
  endpointsSubsystem,
  guestsSubsystem,
  ownNetworksSubsystem,
  attachmentsSubsystem,
  readySubsystem,
] as const;

/** Serves the plugin for CNI and netavark, and removes what their containers leave. */
export const cniSubsystem = defineSubsystem({
  name: 'CNI',
  needs: NEEDS,
  open: (inputs) => {
    const { config, supervisor, datapath, attachmentTable, ownNetworks } = inputs;
    const log = inputs.log.child('cni');
    const netlink = Netlink.open();
    const attachments = new Attachments({ ...inputs, netlink, log });
    const unreported = new Unreported(inputs);
    const guests = new GuestSync(inputs);
    attachments.onAttached.add(() => guests.wake());
    const podman = openPodman(inputs, { attachments, syncGuests: () => guests.sync(), log });
    const calls = new CniCalls({
      attachments,
      workloadOf: (request) => findWorkload(request, config.imageLabels, inputs.podSources[0]),
      log,
    });
    // Podman's calls have command-line arguments. CNI's have none, because its command is in a variable.
    const socket = new RelaySocket({
      runDir: config.runDir,
      handle: (call, obstacle) => (call.args.length > 0 ? podman : calls).handle(call, obstacle),
      log,
    });
    const useBackends = followBackends(inputs, attachments);
    let task: Task | undefined;
    const links = new ChangedLinks(COLLECT_MS);
    const run = async (): Promise<number | undefined> => {
      await socket.drain();
      await links.handle((names) => attachments.collect(names));
      await ownNetworks.collect();
      await unreported.check();
      return attachmentTable.isEmpty ? undefined : COLLECT_MS;
    };
    attachments.onRemoved.add(() => task?.wake());
    datapath.onLinkChange.add((names) => {
      const isUsed = !attachmentTable.isEmpty;
      links.note(isUsed ? names : undefined);
      if (isUsed) task?.wake();
    });
    const comparisons = [...podman.comparisons, compareOtherPorts(attachments, inputs)];
    return {
      status: {
        cni: () => attachmentsStatus(inputs),
        podman: () => unreported.status('podman'),
        containerd: () => unreported.status('containerd'),
      },
      comparisons,
      serve: async () => {
        useBackends();
        // run once before listening, to free the ports and addresses of ended containers; the task reports a failure
        await run().catch(() => {});
        guests.wake();
        comparisons.push(await socket.listen());
        task = supervisor.start({ name: 'remove the endpoints of ended containers', run });
      },
      close: async () => {
        await Promise.all([socket.close(), task?.stop(), guests.stop()]);
        netlink.close();
      },
    };
  },
});

/** Returns the handler of netavark's calls and of the OCI hook, and the comparisons of rules in labels. */
function openPodman(
  inputs: InputsOf<typeof NEEDS>,
  shared: { attachments: Attachments; syncGuests: () => Promise<void>; log: Log },
): Pick<NetavarkCalls, 'handle'> & { comparisons: Comparison[] } {
  const { imageLabels, policyLabels } = inputs.config;
  const [podman, quadlet] = [new PodmanContainers(inputs.attachmentTable), new QuadletUnits()];
  const netavark = new NetavarkCalls({
    ...shared,
    networks: new PodmanNetworks(inputs),
    quadlet,
    imageLabels,
  });
  const hook = new StartHook({ ...inputs, ...shared, podman });
  const hasRules = policyLabels !== 'off';
  return {
    handle: async (call, obstacle) => {
      if (call.args[0] !== START_HOOK) return netavark.handle(call, obstacle);
      return hasRules ? hook.handle(call) : { isFailure: false };
    },
    comparisons: hasRules ? compareOtherRules({ ...inputs, ...shared, podman, quadlet }) : [],
  };
}

/**
 * A load-balanced service sends connections only to healthy containers (backends), but these runtimes report no health.
 * So this marks a container as healthy once it has an interface. Returns a function that does so for all existing
 * backends.
 */
function followBackends(
  { services, attachmentTable }: InputsOf<typeof NEEDS>,
  attachments: Attachments,
): () => void {
  const use = (ids: readonly string[]): void => {
    for (const id of ids) if (attachmentTable.hasContainer(id)) services.setContainerState(id, 'healthy');
  };
  attachments.onAttached.add(({ owner }) => use([owner]));
  services.onNewBackends.add(async (ids) => use(ids));
  return () => use(services.containers());
}

// The functions below compare the containers of Podman and containerd with the endpoints, so that `weir status` reports
// rules and published ports that are not in force.

interface RuleSources extends EnforcementSources {
  attachmentTable: Pick<AttachmentTable, 'all'>;
  podman: Pick<PodmanContainers, 'unconnected'>;
  quadlet: Pick<QuadletUnits, 'mistakes'>;
  /** Resolves when the rules of all guests are in force. */
  syncGuests: () => Promise<void>;
}

export function compareOtherRules(sources: RuleSources): Comparison[] {
  const { attachmentTable, podman, quadlet, syncGuests } = sources;
  const containerd = new ContainerdContainers(attachmentTable);
  return [
    {
      name: "the rules of Podman's containers",
      differences: async () => unenforcedRules('Podman', await podman.unconnected(), sources),
      repair: syncGuests,
    },
    {
      name: "the rules of containerd's containers",
      differences: async () => unenforcedRules('containerd', await containerd.running(), sources),
      repair: syncGuests,
    },
    { name: "the rules in Quadlet's units", differences: () => quadlet.mistakes() },
  ];
}

export function compareOtherPorts(
  attachments: Pick<Attachments, 'settled'>,
  { endpoints, networks }: { endpoints: Pick<Endpoints, 'list'>; networks: Pick<Networks, 'find'> },
): Comparison {
  const differences = (): string[] => {
    const wanted = new Map(
      attachments.settled().flatMap(({ owner, ports }) => (ports ? [[owner, ports]] : [])),
    );
    const endpointsByContainer = byContainer(wanted.size === 0 ? [] : endpoints.list());
    return [...wanted].flatMap(([id, ports]) =>
      missingPorts(ports, endpointsByContainer.get(id) ?? [], networks),
    );
  };
  return { name: "the ports of other runtimes' containers", differences };
}

export const cniFeature: Feature = {
  subsystems: [cniFilesSubsystem, cniSubsystem],
  cleanUp: async ({ stateDir }) => new InstalledFiles(stateDir).removeAll(),
  runFiles: [`${RELAY_FILES.socket}*`, `${RELAY_FILES.spool}*`],
};
