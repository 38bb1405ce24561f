/** What the agent writes down for later: the audit log, and flows if --flow-file is set. */
import { type api, UserError, WeirError } from '../../base/core/index.ts';
import type { Watch } from '../../base/kvstore/index.ts';
import { AuditLog, compileFlowFilters, FlowFile, flowOf, parseFilterFlags } from '../../observe/index.ts';
import { auditAllows } from '../audit/allows.ts';
import { auditAuditMode } from '../audit/audit-mode.ts';
import { auditAuthority } from '../audit/authority.ts';
import { auditBlock } from '../audit/block.ts';
import { auditCni } from '../audit/cni.ts';
import { auditKubernetes } from '../audit/kubernetes.ts';
import { auditFirewallMode } from '../audit/firewall-mode.ts';
import { auditFloating } from '../audit/floating.ts';
import { auditClusterCommands, auditMembers } from '../audit/membership.ts';
import { auditMesh } from '../audit/mesh.ts';
import { auditNetworks } from '../audit/networks.ts';
import { auditPolicy } from '../audit/policy.ts';
import { auditSecrets, auditSecretUses } from '../audit/secrets.ts';
import { auditServices } from '../audit/services.ts';
import { auditRequests, type Topic } from '../audit/topic.ts';
import { defineSubsystem, type InputsOf } from '../subsystem.ts';
import { allowsSubsystem } from './allows.ts';
import { authoritySubsystem } from './authority.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { monitorSubsystem } from './monitor.ts';
import { networksSubsystem } from './networks.ts';
import { policySubsystem } from './policy.ts';
import { requestsSubsystem } from './requests.ts';
import { rollbackSubsystem } from './rollback.ts';
import { servicesSubsystem } from './services.ts';

const MEGABYTE = 1_000_000;

const NEEDS = [
  authoritySubsystem,
  clusterSubsystem,
  meshSettingsSubsystem,
  networksSubsystem,
  datapathSubsystem,
  policySubsystem,
  rollbackSubsystem, // it knows first whether a change is a rollback
  hostFirewallSubsystem,
  servicesSubsystem,
  endpointsSubsystem,
  monitorSubsystem,
  requestsSubsystem,
  allowsSubsystem,
] as const;
type Inputs = InputsOf<typeof NEEDS>;

/** `audit` sees each request of the API before its route does. Throws UserError CONFIG_INVALID for a bad filter. */
export const recordsSubsystem = defineSubsystem({
  name: 'records',
  needs: NEEDS,
  open: (inputs) => {
    const { stateDir: folder, nodeName: node } = inputs.config;
    const flowFile = openFlowFile(inputs);
    const log = new AuditLog({ folder, node, log: inputs.log.child('records') });
    const topics: Topic[] = [];
    const uses = auditSecretUses(inputs, log);
    let watches: Watch[] = [];
    return {
      audit: auditRequests(topics),
      status: { 'audit-log': () => log.status(), ...(flowFile && { 'flow-file': () => flowFile.status() }) },
      restore: () => {
        const all = [
          auditPolicy,
          auditServices,
          auditAuditMode,
          auditAuthority,
          auditFirewallMode,
          auditClusterCommands,
          auditMesh,
          auditSecrets,
        ];
        topics.push(...all.map((topic) => topic(inputs, log)), auditAllows(inputs.allows, log));
        topics.push(auditBlock(log));
        topics.push(auditFloating(log), auditNetworks(log), auditCni(log), auditKubernetes(log));
        watches = auditMembers(inputs, log);
        void flowFile?.flush(); // shows in the status at once if the file cannot be written
      },
      serve: uses.serve,
      close: async () => {
        await uses.close();
        for (const watch of watches) watch.close();
        await flowFile?.close();
      },
    };
  },
});

function openFlowFile({ config, flowLog, log }: Inputs): FlowFile | undefined {
  const isWanted = filterOf(config.flowFileFilter);
  if (config.flowFile === undefined) return undefined;
  const file = new FlowFile({
    path: config.flowFile,
    limitBytes: config.flowFileSize * MEGABYTE,
    lostBefore: () => flowLog.lost,
    log: log.child('records'),
  });
  flowLog.onFlow.add((kind, occurrence) => {
    const flow = flowOf(kind, occurrence);
    if (isWanted(flow)) file.add(flow);
  });
  return file;
}

function filterOf(flags: string): (flow: api.Flow) => boolean {
  try {
    return compileFlowFilters(parseFilterFlags(flags));
  } catch (cause) {
    if (!(cause instanceof WeirError)) throw cause;
    throw new UserError('CONFIG_INVALID', '--flow-file-filter', { cause });
  }
}
