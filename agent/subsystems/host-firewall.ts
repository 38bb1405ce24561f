/** The firewall of this host. `policy` gives it the rules, and `enforcement` ends its restoring. */
import type { api } from '../../base/core/index.ts';
import { HostFirewall, firewallStatus, guardComparison } from '../../features/firewall/index.ts';
import { hostOf } from '../config/node-labels.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { storeSubsystem } from './store.ts';

export const hostFirewallSubsystem = defineSubsystem({
  name: 'host firewall',
  needs: [
    storeSubsystem, // it locks the state folder
    datapathSubsystem,
  ],
  open: ({ config, log, supervisor, datapath }) => {
    const hostFirewall = new HostFirewall({
      host: hostOf(config),
      stateDir: config.stateDir,
      masqueradePorts: config.masqueradePorts,
      clusterHosts: () => datapath.ipcache.sources.nodes.map(({ address }) => address),
      exits: () => datapath.uplinks.exits.map(({ name }) => name),
      applyMode: (mode, host) =>
        datapath.enforcement.setHost(mode === 'off' ? undefined : { host, isAudit: mode === 'audit' }),
      supervisor,
      log: log.child('firewall'),
    });
    datapath.ipcache.onNodes.add(() => hostFirewall.review());
    datapath.hostRouting.onNotified.add(() => hostFirewall.restoreIfGone());
    datapath.hostRouting.onChains.add((chains) => {
      hostFirewall.repair(chains);
      hostFirewall.review();
    });
    const status = (): api.Component | undefined => {
      if (hostFirewall.policy.isEnforced) datapath.hostRouting.update();
      return firewallStatus(hostFirewall);
    };
    return {
      hostFirewall,
      status: { 'host-firewall': status },
      comparisons: [guardComparison(hostFirewall)],
      close: () => hostFirewall.close(),
    };
  },
});
