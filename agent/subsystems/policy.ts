/** The policy of this host: stores it and applies it to the datapath. */
import { excludedLabels } from '../policy/excluded-labels.ts';
import { requireHostFirewalls, rescueHostRules } from '../policy/host-rules.ts';
import { PolicyRepository } from '../policy/repository.ts';
import { PolicyRevisions } from '../policy/revisions.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { storeSubsystem } from './store.ts';

export const policySubsystem = defineSubsystem({
  name: 'policy',
  needs: [
    storeSubsystem,
    clusterSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    hostFirewallSubsystem,
    learnedNamesSubsystem, // rules on DNS names come with their stored addresses
  ],
  open: ({ config, log, store, cluster, datapath, hostFirewall, policyLabels, proxyCheck }) => {
    const revisions = new PolicyRevisions();
    const policy = new PolicyRepository({
      records: store,
      log: log.child('policy'),
      target: {
        accept: (rules) => {
          proxyCheck.require(rules);
          requireHostFirewalls(rules, cluster?.nodes.list() ?? []);
        },
        check: (rules) => datapath.enforcement.check(rules),
        apply: (rules, revision) => {
          hostFirewall.apply(rules, () => datapath.enforcement.apply(rules));
          revisions.add(datapath.policyMap.generation, revision, datapath.enforcement.rules);
          void policyLabels.follow(rules);
        },
      },
    });
    policy.onApplied.add(() => hostFirewall.save());
    datapath.enforcement.onDeclared.add(() =>
      revisions.add(datapath.policyMap.generation, policy.revision, datapath.enforcement.rules),
    );
    const restore = async (): Promise<void> => {
      policyLabels.isRestoring = true;
      const saved = hostFirewall.policy.rules;
      await policy.load();
      await rescueHostRules(policy, saved, log);
      if (policy.problem !== undefined) log.warn(policy.problem);
      const excluded = excludedLabels(policy.rules, config.labels);
      if (excluded !== undefined) log.warn(excluded);
    };
    const serve = (): void => {
      policyLabels.isRestoring = false;
    };
    return { policy, revisions, restore, serve };
  },
});
