/** The rules of a sandbox, from the options of `weir run`. */
import { UserError } from '../../base/core/index.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import type { HostPresets } from '../../network/index.ts';
import {
  checkPolicyTexts,
  type Direction,
  exampleName,
  POLICY_KEYS,
  type Rule,
  ruleMistake,
  secretEgressItems,
  type SecretTarget,
  secretTarget,
  selectsName,
  sharesTcpPort,
  splitItems,
} from '../../policy/index.ts';
import type { Secret } from '../secrets/index.ts';

interface Sources {
  policyLabels: PolicyLabels;
  presets: HostPresets;
}

type EgressItem = NonNullable<Rule['egress']>[number];

const OPTIONS = { ingress: '--ingress', egress: '--allow' };

/** Returns the value of the label. Throws UserError POLICY_LABEL_INVALID. */
export function planIngress(parts: Sources, texts: readonly string[]): string {
  return joinItems(givenItems(parts, texts, 'ingress'));
}

/**
 * As `planIngress`. A secret adds its sites only if no rule names one of them, so that it never widens a rule. There is a
 * warning for each site that stays closed.
 */
export function planEgress(
  parts: Sources,
  texts: readonly string[],
  secrets: readonly Secret[],
): { egress: string; warnings: string[] } {
  const items = givenItems(parts, texts, 'egress');
  const allowed = sandboxRules(parts, joinItems(items)).flatMap(({ egress = [] }) => egress);
  const isRuled = (site: string): boolean => allowed.some((item) => namesSite(item, secretTarget(site)));
  const ruled = secrets.filter(({ names = [] }) => names.some(isRuled));
  const sites = secrets.flatMap((secret) =>
    ruled.includes(secret) ? [] : secretEgressItems(secret.names ?? []),
  );
  const warnings = ruled.flatMap(({ name, names = [] }) =>
    secretEgressItems(names.filter((site) => !isRuled(site))).map(
      (item) => `rules name only some sites of the secret ${name}; for another one, add --allow '${item}'`,
    ),
  );
  return { egress: joinItems([...items, ...sites]), warnings };
}

function namesSite({ toFQDNs = [], toPorts = [] }: EgressItem, { name, port }: SecretTarget): boolean {
  const own = [{ port: String(port), protocol: 'TCP' as const }];
  if (toPorts.length > 0 && !toPorts.some(({ ports }) => sharesTcpPort(ports, own))) return false;
  return toFQDNs
    .flatMap(({ matchName, matchPattern }) => matchName ?? matchPattern ?? [])
    .some((each) => selectsName(each, exampleName(name)) || selectsName(name, exampleName(each)));
}

function joinItems(items: readonly string[]): string {
  return [...new Set(items.filter((item) => item !== 'none'))].join(', ') || 'none';
}

function givenItems({ presets }: Sources, texts: readonly string[], direction: Direction): string[] {
  const option = OPTIONS[direction];
  for (const text of texts) {
    try {
      checkPolicyTexts({ [direction]: text }, 'label', presets.current);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      const message = error.message.replace(/^label \S+ item \d+/, option);
      throw new UserError(error.code, message, error.hint === undefined ? {} : { hint: error.hint });
    }
  }
  const items = texts.flatMap(splitItems);
  for (const item of items) {
    const { message, hint = '' } = ruleMistake(item) ?? {};
    if (message !== undefined)
      throw new UserError('POLICY_LABEL_INVALID', `${option} ${JSON.stringify(item)}: ${message}`, { hint });
  }
  return items;
}

/** Returns the rules for a value of `weir.egress`. */
export function sandboxRules({ policyLabels }: Sources, egress: string): Rule[] {
  return policyLabels.rulesOf([`container:${POLICY_KEYS.egress}=${egress}`]);
}
