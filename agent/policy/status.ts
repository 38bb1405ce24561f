import type { api } from '../../base/core/index.ts';
import type { MeshSettings } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { DockerFiles } from '../../driver/index.ts';
import type { Endpoints, Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import type { LearnedNames } from '../../features/names/index.ts';
import type { AgentConfig } from '../config/config.ts';
import type { PolicyRepository } from './repository.ts';
import type { Rollback } from './rollback.ts';
import { allowedProxies } from './allowed-proxies.ts';
import { excludedLabels } from './excluded-labels.ts';
import { ambiguousClusters } from './project-clashes.ts';

interface Sources {
  config: AgentConfig;
  datapath: Datapath;
  policy: PolicyRepository;
  rollback: Rollback;
  networks: Networks;
  policyLabels: PolicyLabels;
  learnedNames: LearnedNames;
  endpoints: Endpoints;
  files: DockerFiles;
  meshSettings: MeshSettings | undefined;
}

export function policyStatus(parts: Sources): api.Component {
  const { policy, config } = parts;
  const { undone } = parts.rollback;
  const origin = undone === undefined ? '' : ` (rollback of revision ${undone})`;
  const message = `revision ${policy.revision}${origin}, ${policy.rules.length} rules, mode ${config.policyMode}`;
  const excluded = excludedLabels(policy.rules, config.labels);
  const warnings = [
    policy.problem,
    unconfirmed(parts),
    parts.policyLabels.problem,
    ...parts.policyLabels.mistakes,
    ...ambiguousClusters(parts),
    excluded,
    unprotected(parts),
    refusedNames(parts),
    ...allowedProxies(parts),
  ].filter((warning) => warning !== undefined);
  return { state: warnings.length > 0 ? 'warning' : 'ok', message: [message, ...warnings].join('; ') };
}

function unconfirmed({ rollback: { waiting } }: Sources): string | undefined {
  if (waiting === undefined) return undefined;
  return `pending rollback to the rules of revision ${waiting.previous} in ${waiting.seconds} s: keep the change with \`weir policy confirm\``;
}

/** Warns about rules in labels of containers that can bypass them through another network. */
function unprotected({ files, networks, config }: Sources): string | undefined {
  if (config.policyLabels === 'off') return undefined;
  const names = files.unprotected((id) => networks.find(id) !== undefined);
  if (names.length === 0) return undefined;
  return `rules in labels do not apply on networks of other drivers: disconnect ${names.join(', ')} from them`;
}

/** Warns about addresses of allowed DNS names that a limit keeps unreachable. */
function refusedNames({ learnedNames, endpoints }: Sources): string | undefined {
  const refused = learnedNames.refused();
  const last = refused.at(-1);
  if (last === undefined) return undefined;
  const container = endpoints.list().find(({ containerId }) => containerId === last.container)?.containerName;
  const others = refused.length > 1 ? ` and ${refused.length - 1} other names` : '';
  return `${container ?? 'a container'} cannot reach new addresses of ${last.name}${others}: ${last.reason}`;
}
