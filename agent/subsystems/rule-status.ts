/** The lines of `weir status` that compare secrets, presets and policy with the running containers. */
import { guestsStatus } from '../../network/endpoint/index.ts';
import { policyStatus } from '../policy/status.ts';
import { presetsStatus } from '../views/presets.ts';
import { secretsStatus } from '../views/secret-status.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { guestsSubsystem } from './guests.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { policySubsystem } from './policy.ts';
import { presetsSubsystem } from './presets.ts';
import { rollbackSubsystem } from './rollback.ts';
import { secretsSubsystem } from './secrets.ts';

export const ruleStatusSubsystem = defineSubsystem({
  name: 'status of rules',
  needs: [
    secretsSubsystem,
    policyLabelsSubsystem,
    networksSubsystem,
    presetsSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    rollbackSubsystem,
    endpointsSubsystem,
    guestsSubsystem,
    dockerSubsystem,
    meshSettingsSubsystem,
  ],
  open: (inputs) => ({
    status: {
      secrets: () => secretsStatus(inputs),
      presets: () => presetsStatus(inputs),
      policy: () => policyStatus(inputs),
      guests: () =>
        inputs.config.policyLabels === 'off'
          ? undefined
          : guestsStatus(inputs.guests, inputs.endpoints.containers(), inputs.presets.current),
    },
  }),
});
