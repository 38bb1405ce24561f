/** Refuses an allow that is wrong, and warns about one that other rules cancel. */
import { type api, UserError } from '../../../base/core/index.ts';
import type { DockerFiles } from '../../../driver/index.ts';
import type { Endpoints, PolicyLabels } from '../../../network/endpoint/index.ts';
import type { HostPresets } from '../../../network/index.ts';
import type { NetworkConfig } from '../../../network/settings.ts';
import {
  allowedProxyWarnings,
  checkPolicyTexts,
  exampleOfItem,
  type Rule,
  ruleMistake,
  splitItems,
} from '../../../policy/index.ts';
import type { traceHere } from '../../trace/index.ts';
import { isLocalhostItem } from '../rules.ts';
import type { RunningContainer } from './running-container.ts';

/** Decides on a connection or a request with the rules of this host. */
export type Trace = (query: Parameters<typeof traceHere>[1]) => Pick<api.TraceResult, 'verdict' | 'reason'>;

export interface Sources {
  config: Pick<NetworkConfig, 'policyLabels'>;
  datapath: { enforcement: { enforced(identity: number): { egress: boolean } } };
  policyLabels: PolicyLabels;
  presets: Pick<HostPresets, 'current' | 'refresh'>;
  endpoints: Pick<Endpoints, 'containers'>;
  files: Pick<DockerFiles, 'proxyVariables'>;
  trace: Trace;
}

/**
 * @error ALLOW_REFUSED [`weir allow`](allow.md) has changed nothing: the rule has a likely mistake, the container has
 * no egress rules or too many allows, `policy-labels` is off, or the command ran in a container.
 */
function refused(message: string, hint: string): UserError {
  return new UserError('ALLOW_REFUSED', message, { hint });
}

/** Each text may be a list. */
export function itemsIn(texts: readonly string[]): string[] {
  return [...new Set(texts.flatMap(splitItems).map((item) => item.replaceAll(/\s+/g, ' ')))];
}

/** Returns the items with those of presets in their place. */
export function expanded({ presets }: Pick<Sources, 'presets'>, items: readonly string[]): string[] {
  return items.flatMap((item) =>
    item.startsWith('@') ? (presets.current.find(item.slice(1))?.items ?? []) : item,
  );
}

/** Returns the rules that a label with these items would declare. */
export function rulesOfItems(
  { policyLabels }: Pick<Sources, 'policyLabels'>,
  items: readonly string[],
): Rule[] {
  return policyLabels.rulesOf([`container:weir.egress=${items.join('\n')}`]);
}

/** Throws UserError POLICY_LABEL_INVALID or ALLOW_REFUSED. */
export async function checkedItems({ presets }: Sources, texts: readonly string[]): Promise<string[]> {
  if (texts.some((text) => text.includes('@'))) await presets.refresh();
  for (const egress of texts) checkPolicyTexts({ egress }, 'rule for', presets.current);
  const items = itemsIn(texts);
  for (const item of items) {
    const mistake = ruleMistake(item);
    if (mistake !== undefined) throw refused(`${JSON.stringify(item)}: ${mistake.message}`, mistake.hint);
    if (isLocalhostItem(item))
      throw refused(
        'a running container cannot get a port of localhost',
        `start it with weir run --allow ${item}`,
      );
    if (item === 'none') throw refused('"none" allows nothing', 'take allows back with --remove');
  }
  // the items must also keep their meaning in one list
  checkPolicyTexts({ egress: items.join('\n') }, 'rule for', presets.current);
  return items;
}

/** Throws UserError if the container could not have the items in its label, or has no use for any. */
export async function requireAddable(
  parts: Sources,
  container: RunningContainer,
  items: string[],
): Promise<void> {
  const { config, datapath, endpoints, policyLabels } = parts;
  if (config.policyLabels === 'off')
    throw refused(
      'the setting policy-labels is off, which also turns off allows',
      'use "weir policy import"',
    );
  if (!datapath.enforcement.enforced(container.identity).egress)
    throw refused(
      `${container.containerName} has no egress rules that an allow could add to`,
      'if something is denied, "weir policy trace" shows why',
    );
  const rules = rulesOfItems(parts, items);
  const { labels = {} } = endpoints.containers().find(({ id }) => id === container.containerId) ?? {};
  policyLabels.requireProxy([`container:weir.egress=${items.join('\n')}`]);
  policyLabels.checkInspection(labels, rules);
  await policyLabels.use(rules);
}

/** Returns a line for each item of which an example is still denied, or that allows the container's proxy. */
export function warningsAbout(parts: Sources, { containerId }: RunningContainer, items: string[]): string[] {
  const reasonOf = (item: string): string[] => {
    try {
      const { destination, port, request } = exampleOfItem(item);
      const source = { endpoint: `container-id:${containerId}` };
      const { verdict, reason } = parts.trace({
        source,
        destination,
        dports: [port],
        ...(request && { request }),
      });
      return verdict === 'denied' ? [reason] : [];
    } catch (error) {
      if (error instanceof UserError) return []; // the item names containers, which need not exist yet
      throw error;
    }
  };
  const proxies = parts.files.proxyVariables().get(containerId) ?? [];
  return items.flatMap((item) => {
    const parted = expanded(parts, [item]);
    const reasons = parted.flatMap(reasonOf);
    const effect = reasons.length < parted.length ? 'only a part of its effect' : 'no effect';
    return reasons.length === 0
      ? allowedProxyWarnings(parted.join('\n'), proxies)
      : `${JSON.stringify(item)} has ${effect} while other rules deny it: ${reasons[0]}`;
  });
}
