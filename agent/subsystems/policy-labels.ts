/** Rules in the labels of containers and in the options of networks. */
import { PolicyLabels } from '../../network/endpoint/index.ts';
import { ProxyCheck } from '../../features/l7/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { identitiesSubsystem } from './identities.ts';
import { networksSubsystem } from './networks.ts';
import { presetsSubsystem } from './presets.ts';
import { secretsSubsystem } from './secrets.ts';

export const policyLabelsSubsystem = defineSubsystem({
  name: 'rules in labels',
  needs: [
    secretsSubsystem,
    identitiesSubsystem, // a rule with the name of a container changes its identity
    networksSubsystem,
    presetsSubsystem,
  ],
  open: ({ config, log, secrets, networks, presets }) => {
    const proxyCheck = new ProxyCheck(config);
    const policyLabels = new PolicyLabels(
      { ...config, presets, namesOfSecret: (name) => secrets.get({ name })?.names },
      networks,
      log.child('policy'),
      proxyCheck,
    );
    return { policyLabels, proxyCheck };
  },
});
