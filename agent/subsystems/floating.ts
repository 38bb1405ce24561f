/** Holds and announces floating addresses. They stay on their devices when the agent stops. */
import { monotonicClock as clock } from '../../base/core/index.ts';
import {
  type Ask,
  Devices,
  Floating,
  FloatingCommands,
  keepReservations,
  RANGE_QUESTION,
  RangeCheck,
  REPORT_QUESTION,
} from '../../features/floating/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import type { FloatingPorts } from '../../network/service/index.ts';
import { clusterRanges } from '../cluster/prefixes.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { floatingTableSubsystem } from './floating-table.ts';
import { hostHealthSubsystem } from './host-health.ts';
import { kubernetesServicesSubsystem } from './kubernetes-services.ts';
import { networksSubsystem } from './networks.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

const NEEDS = [
  clusterSubsystem,
  networksSubsystem,
  datapathSubsystem,
  hostHealthSubsystem,
  floatingTableSubsystem,
  servicesSubsystem,
  kubernetesServicesSubsystem,
  spanSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

export const floatingSubsystem = defineSubsystem({
  name: 'floating addresses',
  needs: NEEDS,
  open: (inputs) => {
    const { config, supervisor, datapath, networks, health, services, questions, floatingRanges } = inputs;
    const { table, reports, netlink } = floatingRanges;
    const ask: Ask = (...question) => questions.askIfKnown(...question);
    const devices = new Devices({ netlink, uplinks: () => datapath.uplinks.current });
    const hook = isContained() ? undefined : config.floatingHook;
    const common = {
      ...floatingRanges,
      node: config.nodeName,
      ports: portsOf(inputs),
      devices,
      ask,
      supervisor,
      clock,
    };
    const floating = new Floating({
      ...common,
      hook,
      protect: (addresses) => datapath.floating.set(addresses),
      boot: () => health?.boot,
      log: inputs.log.child('floating'),
    });
    const check = new RangeCheck({
      ...common,
      hasHook: hook !== undefined,
      containerCidrs: () => containerCidrs(inputs),
    });
    const floatingCommands = new FloatingCommands({
      ...common,
      check,
      uses: () => floating.uses(),
      isSpanned: (network) => networks.isSpanned(network),
    });
    const reservations = keepReservations({ ...common, shared: inputs.cluster?.store });
    questions.handle(REPORT_QUESTION, floating.exchange.answer.bind(floating.exchange));
    questions.handle(RANGE_QUESTION, check.inspect.bind(check));
    table.onChange.add(() => services.floating.refresh());
    for (const event of [services.floating.onChange, inputs.kubernetesServices?.onFloating])
      event?.add(() => floating.notePorts());
    for (const event of [table.onChange, reports.onChange, health?.onChange])
      event?.add(() => floating.wake());
    return {
      floating,
      floatingCommands,
      status: { floating: () => (floating.isInUse ? floating.status() : undefined) },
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

function portsOf({ services, kubernetesServices }: Inputs): Pick<FloatingPorts, 'list' | 'declared'> {
  return {
    list: () => [...services.floating.list(), ...(kubernetesServices?.floatingFrontends() ?? [])],
    declared: () => services.floating.declared(),
  };
}

function containerCidrs({ config, networks }: Inputs): string[] {
  return [...clusterRanges(config).map(({ cidr }) => cidr), ...networks.list().flatMap(({ pools }) => pools)];
}
