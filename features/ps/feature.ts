/** Connects `weir ps`, which shows how each running container is protected, to the agent. */
import {
  type api,
  ExtensionPoint,
  isSensitivePath,
  remembering,
  resolvePath,
} from '../../base/core/index.ts';
import { apiSocket, defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { questionsSubsystem } from '../../cluster/feature.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import { dockerSettings } from '../../driver/settings.ts';
import { BridgePorts } from '../../network/datapath/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  networksSubsystem,
  policySubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { historySubsystem } from '../../observe/feature.ts';
import { bridgesSubsystem } from '../bridges/feature.ts';
import { hostFirewallSubsystem } from '../firewall/feature.ts';
import { describePort } from '../firewall/index.ts';
import { cutNames } from './cut-names.ts';
import type { Facts, Protection } from './describe.ts';
import { Ps } from './ps.ts';
import { Verdicts } from './verdicts.ts';

/** The mounts whose links are resolved. Any other may be on a file server that hangs, and would block the agent. */
const RUNTIME_PATH = /^\/var\/run(\/|$)|\.sock$/;

/** Provides `ps`, and the extension point `protection`, by which a direction without default deny is learning or in trial. */
export const psSubsystem = defineSubsystem({
  name: 'list of containers',
  needs: [
    questionsSubsystem,
    dockerSettings,
    dockerSubsystem,
    networksSubsystem,
    datapathSubsystem,
    policySubsystem,
    servicesSubsystem,
    endpointsSubsystem,
    historySubsystem,
    hostFirewallSubsystem,
    bridgesSubsystem,
  ],
  open: (inputs) => {
    const { config, datapath, networks, endpoints, services, policy, hostFirewall } = inputs;
    const protection = new ExtensionPoint<Protection>('protection');
    const ports = new BridgePorts(datapath);
    const readFacts = (): Facts => {
      const sockets = [config.dockerSocket, apiSocket(config)].map(resolvePath);
      return {
        node: config.nodeName,
        mode: datapath.enforcement.context.mode,
        isAudited: datapath.audit,
        isWeirNetwork: (id) => networks.findAny(id) !== undefined,
        areBridgesOn: inputs.bridges.isOn,
        cutOff: new Map(inputs.bridges.cutOff.map(({ containerId, reason }) => [containerId, reason])),
        hasPrograms: (port) => ports.isAdmitted(port) && !ports.lacksPrograms(port),
        isMixed: (address) => endpoints.isMixed(address),
        isSensitive: remembering((path: string) =>
          isSensitivePath(RUNTIME_PATH.test(path) ? resolvePath(path) : path, sockets),
        ),
        verdicts: new Verdicts(datapath),
        services: services
          .list()
          .filter(({ hostPorts, floating }) => hostPorts.length > 0 || floating !== undefined),
        firewall: describePort(hostFirewall),
        startTime: (id) => inputs.files.startTime(id),
        cuts: cutNames(policy.rules),
        stateOf: (name, labels) => protection.value?.stateOf(name, labels) ?? 'off',
      };
    };
    const ps = new Ps({ ...inputs, readFacts });
    const listContainers = async (): Promise<api.ContainerList> => {
      const list = await ps.list();
      return {
        ...list,
        containers: [...((await protection.value?.annotate(list.containers)) ?? list.containers)],
      };
    };
    return { ps, protection, routes: { listContainers } };
  },
});

export const psFeature: Feature = { subsystems: [psSubsystem] };
