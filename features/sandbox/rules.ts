/** The rules of a sandbox, from the options of `weir run`. */
import { type api, UserError } from '../../base/core/index.ts';
import type { PolicyLabels } from '../../network/endpoint/index.ts';
import type { HostPresets } from '../../network/index.ts';
import {
  checkDenials,
  checkPolicyTexts,
  DENY_KEY,
  denyLabels,
  type Direction,
  exampleName,
  POLICY_KEYS,
  PUBLIC_NAMES,
  type Rule,
  ruleMistake,
  secretEgressItems,
  secretNames,
  type SecretTarget,
  secretTarget,
  selectsName,
  sharesTcpPort,
  splitItems,
} from '../../policy/index.ts';
import type { Secret } from '../secrets/index.ts';

interface Sources {
  policyLabels: PolicyLabels;
  presets: Pick<HostPresets, 'current'>;
}

type EgressItem = NonNullable<Rule['egress']>[number];

export const DOCKER_HOST = 'host.docker.internal';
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
  { allow = [], ruleFiles = [] }: Pick<api.SandboxSpec, 'allow' | 'ruleFiles'>,
  secrets: readonly Secret[],
): { egress: string; localhost: number[]; warnings: string[] } {
  const lines = ruleFiles.flatMap(({ path, text }) =>
    // with a line break, a line is read as one of a list, which may be a comment
    text
      .split(/\r\n|[\r\n]/)
      .flatMap((line, at) => splitItems(`${line}\n`).map((item) => ({ item, place: `${path}:${at + 1}` }))),
  );
  const given = [
    ...lines.flatMap(({ item, place }) => givenItems(parts, [item], 'egress', place)),
    ...givenItems(parts, allow, 'egress'),
  ];
  const { items, localhost } = withLocalhost(given);
  const allowed = sandboxRules(parts, joinItems(items)).flatMap(({ egress = [] }) => egress);
  const isRuled = (site: string): boolean => allowed.some((item) => namesSite(item, secretTarget(site)));
  const ruled = secrets.filter(({ names = [] }) => names.some(isRuled));
  const sites = secrets.flatMap((secret) =>
    ruled.includes(secret) ? [] : secretEgressItems(secret.names ?? []),
  );
  // a recipe has more sites than most jobs need
  const warnings = ruled
    .filter(({ bindings }) => bindings === undefined)
    .flatMap(({ name, names = [] }) =>
      secretEgressItems(names.filter((site) => !isRuled(site))).map(
        (item) => `rules name only some sites of the secret ${name}; for another one, add --allow '${item}'`,
      ),
    );
  const isReading = items.some((item) => /^\*:\S+\s/.test(item));
  for (const { name, names = [] } of isReading ? secrets.filter((secret) => !ruled.includes(secret)) : [])
    warnings.push(
      `the secret ${name} allows every request to ${secretNames(names).join(', ')}, also changes; a rule or preset for these replaces that`,
    );
  for (const item of localhost.length > 0 ? given.filter((each) => /^host(:|$)/.test(each)) : [])
    warnings.push(
      `with a port of localhost, ${DOCKER_HOST} leads only to these ports: write localhost:PORT in place of ${item}`,
    );
  return { egress: joinItems([...items, ...sites]), localhost, warnings };
}

/**
 * Replaces the items for the host's loopback device by those for the host, and returns their ports. The name
 * `host.docker.internal` has one address, so its ports then lead there too.
 */
function withLocalhost(given: readonly string[]): { items: string[]; localhost: number[] } {
  const isUsed = given.some(isLocalhostItem);
  const ports = given.map((item) =>
    isLocalhostItem(item) || (isUsed && item.startsWith(DOCKER_HOST)) ? localhostPort(item) : undefined,
  );
  return {
    items: given.map((item, at) => (ports[at] === undefined ? item : `host:${ports[at]}/tcp`)),
    localhost: [...new Set(ports.flatMap((port) => port ?? []))],
  };
}

/** Throws UserError POLICY_LABEL_INVALID unless the item has one TCP port. */
function localhostPort(item: string): number {
  const port = /:(\d+)(\/tcp)?$/i.exec(item)?.[1];
  if (port !== undefined && !/\s/.test(item)) return Number(port);
  throw new UserError(
    'POLICY_LABEL_INVALID',
    `--allow ${JSON.stringify(item)}: localhost takes one TCP port, and no request`,
    {
      hint: 'write --allow localhost:11434',
    },
  );
}

export function isLocalhostItem(item: string): boolean {
  return /^(localhost|127\.0\.0\.1|\[::1\])(?=[:/\s]|$)/i.test(item);
}

/** Returns the value of the label `weir.egress-deny`. Throws UserError POLICY_LABEL_INVALID. */
export function planDenials(parts: Sources, texts: readonly string[], egress: string): string {
  const text = joinItems(
    texts.flatMap(splitItems).map((item) => item.replace(/^localhost(?=[:/\s]|$)/i, 'host')),
  );
  checkDenials(text, () => '--deny');
  const hasNames = parts.policyLabels.rulesOf(denyLabels({ [DENY_KEY]: text })).some(({ denies }) => denies);
  const wide = splitItems(egress).find((item) =>
    /^(world|all|0\.0\.0\.0\/0|\[::\]\/0|\[::\/0\])(?=[:/\s]|$)/.test(item),
  );
  if (!hasNames || wide === undefined) return text;
  throw new UserError(
    'POLICY_LABEL_INVALID',
    `with --allow ${wide}, a program can reach a site of --deny without naming it`,
    {
      hint: "write --allow '*' for all public sites",
    },
  );
}

/** `*` names no site, so a secret adds its own beside it. */
function namesSite({ toFQDNs = [], toPorts = [] }: EgressItem, { name, port }: SecretTarget): boolean {
  const own = [{ port: String(port), protocol: 'TCP' as const }];
  if (toPorts.length > 0 && !toPorts.some(({ ports }) => sharesTcpPort(ports, own))) return false;
  return toFQDNs
    .flatMap(({ matchName, matchPattern }) => matchName ?? matchPattern ?? [])
    .filter((each) => each !== PUBLIC_NAMES)
    .some((each) => selectsName(each, exampleName(name)) || selectsName(name, exampleName(each)));
}

function joinItems(items: readonly string[]): string {
  return [...new Set(items.filter((item) => item !== 'none'))].join(', ') || 'none';
}

function givenItems(
  { presets }: Sources,
  texts: readonly string[],
  direction: Direction,
  option = OPTIONS[direction],
): string[] {
  for (const text of texts) {
    try {
      checkPolicyTexts({ [direction]: text }, 'label', presets.current);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      const message = error.message.replace(/^label \S+ item \d+/, () => option);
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
