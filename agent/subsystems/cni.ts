/** Serves the plugin for CNI and netavark, and removes what their containers leave. */
import type { Comparison, Log, Task } from '../../base/core/index.ts';
import {
  Attachments,
  attachmentsStatus,
  CniCalls,
  findWorkload,
  RelaySocket,
} from '../../features/cni/index.ts';
import { GuestSync, NetavarkCalls, Unreported, PodmanNetworks } from '../../features/cni/index.ts';
import {
  compareOtherPorts,
  compareOtherRules,
  PodmanContainers,
  QuadletUnits,
  START_HOOK,
  StartHook,
} from '../../features/cni/index.ts';
import { Netlink } from '../../base/kernel/index.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { guestsSubsystem } from './guests.ts';
import { kubernetesPodsSubsystem } from './kubernetes-pods.ts';
import { networksSubsystem } from './networks.ts';
import { ownNetworksSubsystem } from './own-networks.ts';
import { readySubsystem } from './ready.ts';
import { runtimeSubsystem } from './runtime.ts';
import { servicesSubsystem } from './services.ts';

/** The end of a container wakes the task earlier. */
const COLLECT_MS = 10_000;

const NEEDS = [
  networksSubsystem,
  datapathSubsystem,
  servicesSubsystem,
  runtimeSubsystem,
  endpointsSubsystem,
  guestsSubsystem,
  ownNetworksSubsystem,
  readySubsystem,
  kubernetesPodsSubsystem,
] as const;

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
      workloadOf: (request) => findWorkload(request, config.imageLabels, inputs.pods),
      log,
    });
    const socket = new RelaySocket({
      runDir: config.runDir,
      handle: (call, obstacle) => (call.args.length > 0 ? podman : calls).handle(call, obstacle),
      log,
    });
    const useBackends = followBackends(inputs, attachments);
    let task: Task | undefined;
    const run = async (): Promise<number | undefined> => {
      await socket.drain();
      await attachments.collect();
      await ownNetworks.collect();
      await unreported.check();
      return attachmentTable.all().length > 0 ? COLLECT_MS : undefined;
    };
    attachments.onRemoved.add(() => task?.wake());
    datapath.onLinkChange.add(() => attachmentTable.all().length > 0 && task?.wake());
    return {
      status: {
        cni: () => attachmentsStatus(inputs),
        podman: () => unreported.status('podman'),
        containerd: () => unreported.status('containerd'),
      },
      comparisons: [...podman.comparisons, compareOtherPorts(attachments, inputs)],
      serve: async () => {
        useBackends();
        // before new containers ask for the ports and addresses of those that have ended; the task reports a failure
        await run().catch(() => {});
        guests.wake();
        await socket.listen();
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
  own: { attachments: Attachments; syncGuests: () => Promise<void>; log: Log },
): Pick<NetavarkCalls, 'handle'> & { comparisons: Comparison[] } {
  const { imageLabels, policyLabels } = inputs.config;
  const [podman, quadlet] = [new PodmanContainers(inputs.attachmentTable), new QuadletUnits()];
  const netavark = new NetavarkCalls({ ...own, networks: new PodmanNetworks(inputs), quadlet, imageLabels });
  const hook = new StartHook({ ...inputs, ...own, podman });
  const hasRules = policyLabels !== 'off';
  return {
    handle: async (call, obstacle) => {
      if (call.args[0] !== START_HOOK) return netavark.handle(call, obstacle);
      return hasRules ? hook.handle(call) : { isFailure: false };
    },
    comparisons: hasRules ? compareOtherRules({ ...inputs, ...own, podman, quadlet }) : [],
  };
}

/** These runtimes report no health, so a container takes connections while it has an interface. Returns the update of all. */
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
