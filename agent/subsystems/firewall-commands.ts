/** The commands of the host firewall, and the protection against lock-out for each change of the policy. */
import type { Rule } from '../../policy/index.ts';
import { firewallCalls } from '../firewall/commands.ts';
import { Lockout, LOCKOUT_QUESTION } from '../firewall/lockout.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { kubernetesServicesSubsystem } from './kubernetes-services.ts';
import { policySubsystem } from './policy.ts';
import { rollbackSubsystem } from './rollback.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

export const firewallCommandsSubsystem = defineSubsystem({
  name: 'commands of the host firewall',
  needs: [
    datapathSubsystem,
    hostFirewallSubsystem,
    policySubsystem,
    rollbackSubsystem,
    identityLabelsSubsystem,
    servicesSubsystem,
    kubernetesServicesSubsystem,
    spanSubsystem,
    dockerSubsystem,
    endpointsSubsystem,
  ],
  open: (inputs) => {
    const lockout = new Lockout({ ...inputs, log: inputs.log.child('firewall') });
    inputs.policy.onCheck.add((before, after) => lockout.checkRules(before, after));
    inputs.questions.handle(LOCKOUT_QUESTION, (rules: Rule[]) => lockout.cutBy(rules));
    return { lockout, firewall: firewallCalls({ ...inputs, lockout }) };
  },
});
