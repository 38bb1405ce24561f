/** Answers the DNS queries of containers in place of Docker's server. */
import { openDockerDns } from '../../features/names/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { dnsSubsystem } from './dns.ts';
import { dockerSubsystem } from './docker.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { networksSubsystem } from './networks.ts';
import { runtimeSubsystem } from './runtime.ts';

export const dockerDnsSubsystem = defineSubsystem({
  name: 'DNS in place of Docker',
  needs: [
    networksSubsystem,
    datapathSubsystem,
    dockerSubsystem,
    runtimeSubsystem,
    endpointsSubsystem,
    dnsSubsystem,
  ],
  open: (inputs) => {
    const { prepare, ...steps } = openDockerDns(inputs);
    return { ...steps, prepareDns: prepare };
  },
});
