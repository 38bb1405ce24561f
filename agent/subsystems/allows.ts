/** What `weir allow` has added to running containers. */
import { backgroundTasks } from '../../base/core/index.ts';
import { Allows } from '../allow/allows.ts';
import { defineSubsystem } from '../subsystem.ts';
import { allowTableSubsystem } from './allow-table.ts';
import { blockSubsystem } from './block.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { presetsSubsystem } from './presets.ts';
import { requestsSubsystem } from './requests.ts';
import { runtimeSubsystem } from './runtime.ts';
import { secretsSubsystem } from './secrets.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

const REVIEW_MS = 1_000;

export const allowsSubsystem = defineSubsystem({
  name: 'allows',
  needs: [
    clusterSubsystem,
    secretsSubsystem,
    policyLabelsSubsystem,
    networksSubsystem,
    presetsSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    identityLabelsSubsystem,
    servicesSubsystem,
    spanSubsystem,
    allowTableSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    monitorSubsystem,
    requestsSubsystem,
    hostFirewallSubsystem,
    blockSubsystem,
  ],
  open: (inputs) => {
    const allows = new Allows(inputs, inputs.allowTable);
    const review = {
      name: 'end expired allows',
      everyMs: REVIEW_MS,
      run: () => allows.review(),
      isVital: true,
    };
    return { allows, ...backgroundTasks(inputs.supervisor, [review]) };
  },
});
