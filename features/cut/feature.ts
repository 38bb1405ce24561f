/** Connects `weir cut`, which denies all traffic of a container and ends its connections, to the agent. */
import { defineSubsystem, type Feature, storeSubsystem } from '../../base/feature/index.ts';
import { endConnections, inNetworkNamespace } from '../../base/kernel/index.ts';
import { questionsSubsystem } from '../../cluster/feature.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import { withinMs } from '../../driver/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  networkApiSubsystem,
  policyLabelsSubsystem,
  policySubsystem,
  redirectSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { psSubsystem } from '../ps/feature.ts';
import { cutNames } from '../ps/index.ts';
import { Cuts, type CutSources } from './cuts.ts';
import { FormerNames } from './former-names.ts';
import { cutRules, storeCuts } from './rules.ts';

const DOCKER_MS = 5_000;

/** Cuts the new name of a container that is renamed while it is cut. The datapath has the old name until `join` resolves. */
const renamesSubsystem = defineSubsystem({
  name: 'cuts of renamed containers',
  needs: [storeSubsystem, extensionsSubsystem, datapathSubsystem, policySubsystem, policyLabelsSubsystem],
  precedes: [endpointsSubsystem],
  open: async ({ store, log, extensions, datapath, policy, policyLabels }) => {
    const formerNames = await FormerNames.open({ store, log, cutNames: () => cutNames(policy.rules) });
    extensions.memberships.push((next) => ({
      join: async (member) => {
        const { containerId: id, containerName: name } = member;
        const former =
          formerNames.of(id) ?? datapath.endpoints.select([member.key])[0]?.owner?.containerName ?? name;
        if (former !== name && cutNames(policy.rules).includes(former)) {
          await storeCuts(policy, [name], 'add');
          await policyLabels.follow(cutRules([name]));
        }
        await next.join(member);
        await formerNames.update([{ id, name }]);
      },
      leave: (key) => next.leave(key),
    }));
    return { formerNames, serve: () => policy.onChange.add(() => void formerNames.update()) };
  },
});

const cutsSubsystem = defineSubsystem({
  name: 'cuts',
  needs: [
    renamesSubsystem,
    questionsSubsystem,
    extensionsSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    datapathSubsystem,
    redirectSubsystem,
    policyLabelsSubsystem,
    policySubsystem,
    endpointsSubsystem,
    networkApiSubsystem,
    psSubsystem,
  ],
  open: (inputs) => {
    const { config, datapath, docker, endpoints, extensions, redirect, runtime } = inputs;
    const connected: CutSources['connected'] = () => {
      const here = endpoints.containers().map(({ id, name }) => ({ id, name, node: config.nodeName }));
      const remote = (extensions.remoteContainers.value?.() ?? []).flatMap(({ node, address }) => {
        const name = datapath.overlay.list().get(address)?.name;
        return name ? { id: '', name, node } : [];
      });
      return [...here, ...remote];
    };
    const endAll = (names: readonly string[]): void => {
      // DNS and the relays of localhost bypass the datapath. This makes them follow the new rules now.
      inputs.onStarting.emit();
      const named = endpoints.list().filter(({ containerName }) => names.includes(containerName));
      // The datapath already drops the packets. But an idle connection would continue after an undo, and the proxy would
      // keep its own connection to the other end.
      for (const address of named.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).filter(Boolean)) {
        const sandbox = endpoints.sandboxOf(address);
        for (const path of [sandbox && runtime.namespaceOf(sandbox), redirect.path])
          if (path) inNetworkNamespace(path, () => endConnections(address, 'either'));
        endConnections(address);
      }
    };
    const existing: CutSources['existing'] = async () =>
      inputs.hasDocker() ? withinMs(DOCKER_MS, (signal) => docker.containers(undefined, signal)) : [];
    const cuts = new Cuts({ ...inputs, connected, existing, endConnections: endAll });
    return {
      routes: {
        changeCuts: (call) => {
          const { containers, undo = false } = call.body();
          return undo ? cuts.undo(call, containers) : cuts.cut(call, containers);
        },
      },
      comparisons: [
        { name: 'cuts with their containers', differences: () => cuts.differences(), isVital: true },
      ],
    };
  },
});

export const cutFeature: Feature = { subsystems: [cutsSubsystem] };
