/** Decides which labels, mounts and variables make a container a sandbox. It refuses what would not hold. */
import { type api, splitList, UserError } from '../../base/core/index.ts';
import { type DockerClient, type DockerImage, driverName } from '../../driver/index.ts';
import type { DockerConfig } from '../../driver/settings.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Networks, PolicyLabels } from '../../network/endpoint/index.ts';
import type { HostPresets } from '../../network/index.ts';
import { POLICY_KEYS, sandboxLabels, SECRETS_KEY } from '../../policy/index.ts';
import type { ProxyConfig } from '../l7/settings.ts';
import {
  type Secrets,
  TRUST_TARGET,
  TRUST_VARIABLES,
  trustFolderPath,
  usableSecrets,
} from '../secrets/index.ts';
import { adaptedTo } from './image.ts';
import { secretPlaceholders } from './placeholders.ts';
import { proxyPlan } from './proxies.ts';
import { planEgress, planIngress, sandboxRules } from './rules.ts';

const NETWORK = 'weir-sandbox';
const IMAGE_MS = 20_000;

interface Sources {
  config: ProxyConfig & DockerConfig;
  secrets: Secrets;
  datapath: Datapath;
  networks: Networks;
  policyLabels: PolicyLabels;
  presets: HostPresets;
  docker: DockerClient;
}

export async function planSandbox(parts: Sources, spec: api.SandboxSpec): Promise<api.SandboxPlan> {
  requireEnforcement(parts);
  requireNetwork(parts, spec);
  const { allow = [] } = spec;
  if (allow.some((text) => text.includes('@'))) await parts.presets.refresh();
  const names = [...new Set((spec.secrets ?? []).flatMap(splitList))];
  const secrets = usableSecrets(names, parts.secrets);
  const { egress, warnings } = planEgress(parts, allow, secrets);
  const labels = {
    [POLICY_KEYS.ingress]: planIngress(parts, spec.ingress ?? []),
    [POLICY_KEYS.egress]: egress,
    ...(names.length > 0 && { [SECRETS_KEY]: names.join(',') }),
    ...sandboxLabels((spec.noInspect ?? []).flatMap(splitList)),
  };
  checkInterception(parts, labels);
  const image = await inspectImage(parts, spec.image);
  const proxies = proxyPlan(egress, {
    own: spec.proxies ?? {},
    ofImage: image?.environment ?? [],
    hasUpstreamProxy: parts.config.upstreamProxy !== undefined,
  });
  const plan = {
    network: planNetwork(parts, spec.network ?? NETWORK),
    labels,
    mounts: [`${trustFolderPath(parts.config)}:${TRUST_TARGET}:ro`],
    variables: { ...TRUST_VARIABLES, ...secretPlaceholders(secrets), ...proxies.variables },
    warnings: [...warnings, ...proxies.warnings],
    hasImage: image !== undefined,
  };
  return image === undefined ? plan : adaptedTo(image, plan);
}

function requireEnforcement({ config, datapath }: Sources): void {
  const refusal = (state: string, hint: string): UserError =>
    new UserError('SANDBOX_OPEN', `${state}, so a sandbox would restrict nothing`, { hint });
  if (config.policyLabels === 'off')
    throw refusal('the agent ignores rules in labels', 'set policy-labels to on or narrow');
  if (config.policyMode === 'never')
    throw refusal('the agent enforces no policy', 'set policy-mode to default or always');
  if (datapath.audit)
    throw refusal('this host is in audit mode', 'end it with weir config PolicyAuditMode=disable');
}

/** With the global scope, Docker would create a Swarm network, which this host does not know before it has a container. */
function requireNetwork({ config, networks }: Sources, { network }: api.SandboxSpec): void {
  if (config.scope === 'local' || network !== undefined) return;
  if (networks.list().some(({ name }) => name === NETWORK)) return;
  throw new UserError('SANDBOX_OPEN', 'weir run cannot create its network in Swarm (scope: global)', {
    hint: 'give --network with an attachable network that has a container on this node',
  });
}

/** Docker would refuse the start too, but would name a label that the user has not written. */
function checkInterception(parts: Sources, labels: Record<string, string>): void {
  try {
    parts.policyLabels.checkInspection(labels, sandboxRules(parts, labels[POLICY_KEYS.egress] ?? ''));
  } catch (error) {
    if (!(error instanceof UserError)) throw error;
    const { code, message, cause, hint } = error;
    throw new UserError(code, message.replace('label weir.', '--'), {
      cause,
      ...(hint !== undefined && { hint: hint.replace('the label', '--no-inspect') }),
    });
  }
}

/** Docker reports a wrong name, or that it does not run, when the container is started. */
async function inspectImage({ docker }: Sources, name: string | undefined): Promise<DockerImage | undefined> {
  if (name === undefined) return undefined;
  return docker.image(name, AbortSignal.timeout(IMAGE_MS)).catch(() => undefined);
}

function planNetwork({ networks }: Sources, name: string): api.SandboxPlan['network'] {
  const id = networks.list().find((network) => network.name === name)?.id;
  return { name, driver: driverName(), ...(id !== undefined && { id }) };
}
