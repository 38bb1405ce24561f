/** What the agent writes down for later: the audit log, and flows if --flow-file is set. */
import type { RequestHandler } from 'express';
import { type api, type Subsystem, UserError, WeirError } from '../../base/index.ts';
import type { Watch } from '../../kvstore/index.ts';
import { AuditLog, compileFlowFilters, FlowFile, flowOf, parseFilterFlags } from '../../observe/index.ts';
import type { Allows } from '../allow/allows.ts';
import { auditAllows } from '../audit/allows.ts';
import { auditAuditMode } from '../audit/audit-mode.ts';
import { auditAuthority } from '../audit/authority.ts';
import { auditClusterCommands, auditMembers } from '../audit/membership.ts';
import { auditPolicy } from '../audit/policy.ts';
import { auditSecrets, auditSecretUses } from '../audit/secrets.ts';
import { auditServices } from '../audit/services.ts';
import { auditRequests, type Topic } from '../audit/topic.ts';
import type { Parts } from '../parts.ts';

const MEGABYTE = 1_000_000;

/** `audit` sees each request of the API before its route does. Throws UserError CONFIG_INVALID for a bad filter. */
export function openRecords(parts: Parts, allows: Allows): Subsystem & { audit: RequestHandler } {
  const { stateDir: folder, nodeName: node } = parts.config;
  const flowFile = openFlowFile(parts);
  const log = new AuditLog({ folder, node, log: parts.log.child('records') });
  const topics: Topic[] = [];
  const uses = auditSecretUses(parts, log);
  let watches: Watch[] = [];
  return {
    audit: auditRequests(topics),
    status: { 'audit-log': () => log.status(), ...(flowFile && { 'flow-file': () => flowFile.status() }) },
    // The stored state is loaded now, and the cluster has not changed it yet.
    restore: () => {
      const all = [
        auditPolicy,
        auditServices,
        auditAuditMode,
        auditAuthority,
        auditClusterCommands,
        auditSecrets,
      ];
      topics.push(...all.map((topic) => topic(parts, log)), auditAllows(allows, log));
      watches = auditMembers(parts, log);
      void flowFile?.flush(); // shows in the status at once if the file cannot be written
    },
    serve: uses.serve,
    close: async () => {
      await uses.close();
      for (const watch of watches) watch.close();
      await flowFile?.close();
    },
  };
}

function openFlowFile({ config, flowLog, log }: Parts): FlowFile | undefined {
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
