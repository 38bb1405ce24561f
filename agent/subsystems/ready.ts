/** All that must work while containers start and stop. A subsystem that takes calls of a runtime needs this one. */
import { defineSubsystem } from '../subsystem.ts';
import { apiSubsystem } from './api.ts';
import { blockSubsystem } from './block.ts';
import { dnsSubsystem } from './dns.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { historySubsystem } from './history.ts';
import { hubbleSubsystem } from './hubble.ts';
import { localNamesSubsystem } from './local-names.ts';
import { monitorSubsystem } from './monitor.ts';
import { requestsSubsystem } from './requests.ts';

export const readySubsystem = defineSubsystem({
  name: 'ready for containers',
  needs: [
    enforcementSubsystem, // policy applies to the first packet
    blockSubsystem, // and so do block lists
    monitorSubsystem, // events are read before an endpoint is removed
    requestsSubsystem,
    historySubsystem,
    dnsSubsystem,
    localNamesSubsystem,
    hubbleSubsystem, // a container may mount its socket
    apiSubsystem, // the same
  ],
  open: () => ({}),
});
