/**
 * Checks and translates the container labels with which `weir run` makes a sandbox for an untrusted program:
 * - `weir.inspect=all` has the proxy decrypt HTTPS to every allowed name, except those in `weir.no-inspect`.
 * - `weir.deny-response=icmp` makes denied connections fail at once instead of timing out.
 * - With `weir.only-labels=true`, the rules of `weir policy import` can deny but not allow.
 *
 * Rules select containers by "identity labels", which the agent derives from Docker's labels. Those with the prefix
 * (source) `weir:`, such as `weir:inspect`, can be set only by the agent.
 */
import { type LabelKey, splitList } from '../../base/core/index.ts';
import { canonicalName } from '../parse/names.ts';
import { HTTPS, sharesTcpPort } from '../parse/ports.ts';
import { hasRequest } from '../requests/denials.ts';
import { isHttp } from '../requests/port-rule.ts';
import { commonSelectors, selectorName } from '../resolve/dns-name.ts';
import type { Rule } from '../rule.ts';
import { invalidItem } from './invalid-item.ts';
import { ORIGIN } from './origin.ts';

export const INSPECT_KEY = 'weir.inspect' satisfies LabelKey;
export const NO_INSPECT_KEY = 'weir.no-inspect' satisfies LabelKey;
export const DENY_RESPONSE_KEY = 'weir.deny-response' satisfies LabelKey;
/** The key of the identity label for `weir.inspect` and `weir.no-inspect`. Only the agent writes labels of this source. */
export const INSPECT_LABEL = 'weir:inspect';
const ONLY_LABELS_KEY = 'weir.only-labels' satisfies LabelKey;
/** The key of the identity label for `weir.only-labels`. */
export const ONLY_LABELS = 'weir:only-labels';
/**
 * Turns on default deny in both directions, so that ignoring the imported allows can never leave a direction
 * unrestricted.
 */
export const ONLY_LABELS_RULE: Rule = {
  labels: [`${ORIGIN}=${ONLY_LABELS_KEY}=true`],
  endpointSelector: { matchLabels: { [ONLY_LABELS]: 'true' } },
  ingress: [{ fromEntities: ['none'] }],
  egress: [{ toEntities: ['none'] }],
  onlyLabels: true,
};

/** Key of the identity label of a sandbox whose `weir run` has ended. */
export const ENDED_LABEL = 'weir:ended';
/** Denies all traffic of a sandbox whose `weir run` has ended. */
export const ENDED_RULE: Rule = {
  labels: [`${ORIGIN}=the end of weir run`],
  endpointSelector: { matchLabels: { [ENDED_LABEL]: 'true' } },
  ingressDeny: [{ fromEntities: ['all'] }],
  egressDeny: [{ toEntities: ['all'] }],
};

type Labels = Readonly<Record<string, string>>;

/** The one value that each of these labels can have. */
const VALUES = new Map<string, string>([
  [INSPECT_KEY, 'all'],
  [DENY_RESPONSE_KEY, 'icmp'],
  [ONLY_LABELS_KEY, 'true'],
]);
const EXCEPT = ' except ';
const NAME = /^([-a-z\d_*]+\.)+[-a-z\d_*]*[a-z*][-a-z\d_*]*$/;

/** Whether denied egress of a container with these labels fails at once. */
export function rejectsDenied(labels: Labels): boolean {
  return labels[DENY_RESPONSE_KEY] === VALUES.get(DENY_RESPONSE_KEY);
}

/**
 * Returns the identity label for the labels of a container, if they turn on inspection. An example is `weir:inspect=all
 * except a.example.com,b.example.com`.
 */
export function inspectLabels(labels: Labels): string[] {
  if (labels[INSPECT_KEY] !== 'all') return [];
  const names = splitList(labels[NO_INSPECT_KEY] ?? '').map(canonicalName);
  const except = [...new Set(names.filter((name) => NAME.test(name)))].toSorted();
  return [`${INSPECT_LABEL}=all${except.length === 0 ? '' : EXCEPT + except.join()}`];
}

/** Returns the identity label for `weir.only-labels`, if a container has it. */
export function onlyLabels(labels: Labels): string[] {
  return labels[ONLY_LABELS_KEY] === 'true' ? [`${ONLY_LABELS}=true`] : [];
}

/**
 * Returns the labels, other than its rules, that make a container a sandbox. `exempt` lists names to not inspect, or
 * `all`.
 */
export function sandboxLabels(exempt: readonly string[]): Record<string, string> {
  const labels = new Map(VALUES);
  if (exempt.some((name) => name === 'all' || name === '*')) labels.delete(INSPECT_KEY);
  else if (exempt.length > 0) labels.set(NO_INSPECT_KEY, exempt.join(', '));
  return Object.fromEntries(labels);
}

/** Returns the names that the value of the identity label exempts. */
export function parseExemptNames(value: string): string[] {
  return value.split(EXCEPT)[1]?.split(',') ?? [];
}

/** What error messages call the settings for inspection. A user writes them as labels, or as options of `weir run`. */
export interface InspectionTerms {
  inspect: string;
  noInspect: string;
  /** What a hint calls `noInspect`, after the message has named it. */
  noInspectInHint: string;
}

export const LABEL_TERMS: InspectionTerms = {
  inspect: `label ${INSPECT_KEY}`,
  noInspect: `label ${NO_INSPECT_KEY}`,
  noInspectInHint: 'the label',
};

/** Throws UserError POLICY_LABEL_INVALID for a wrong value. */
export function checkSandboxLabels(labels: Labels, terms: InspectionTerms = LABEL_TERMS): void {
  for (const [key, value] of Object.entries(labels)) {
    if (VALUES.has(key) && VALUES.get(key) !== value)
      throw invalidItem(
        `label ${key}: ${JSON.stringify(value)} is not valid`,
        `write ${key}=${VALUES.get(key)}, or remove the label`,
      );
  }
  const names = splitList(labels[NO_INSPECT_KEY] ?? '');
  for (const [at, name] of names.entries()) checkName(name, `${terms.noInspect}, entry ${at + 1}`);
  if (names.length > 0 && labels[INSPECT_KEY] === undefined)
    throw invalidItem(`${terms.noInspect} has no effect alone`, `add ${INSPECT_KEY}=all, or remove it`);
}

function checkName(text: string, place: string): void {
  if (NAME.test(canonicalName(text))) return;
  const name = canonicalName(text.replace(/^\w+:\/\/|[:/].*/g, ''));
  throw invalidItem(
    `${place} ${JSON.stringify(text)}: is not a DNS name`,
    `write ${NAME.test(name) ? name : 'names such as api.example.com or *.example.com, separated by commas'}`,
  );
}

/** Throws UserError POLICY_LABEL_INVALID if the rules of a container need to intercept a name that it exempts. */
export function checkExemptNames(rules: readonly Rule[], terms: InspectionTerms = LABEL_TERMS): void {
  const except = rules.flatMap(({ inspect }) => inspect?.except ?? []);
  for (const rule of except.length === 0 ? [] : rules) {
    const [name] = commonSelectors(except, rule.secret?.names ?? namesWithRequests(rule));
    if (name === undefined) continue;
    const [what, fix] = rule.secret
      ? [`the secret ${rule.secret.name} needs`, 'remove the secret']
      : ['its HTTP rules need', `allow ${name}:443 instead of these rules or their preset`];
    throw invalidItem(
      `${terms.noInspect} exempts ${name}, but ${what} TLS interception`,
      `remove the name from ${terms.noInspectInHint}, or ${fix}`,
    );
  }
}

/** Returns the DNS names for which a rule allows or denies single requests on port 443, which needs TLS interception. */
function namesWithRequests({ egress = [], denies }: Rule): string[] {
  if (denies !== undefined)
    return hasRequest(denies.site) && sharesTcpPort(denies.ports, [HTTPS]) ? [denies.site.name] : [];
  return egress
    .filter(({ toPorts = [] }) => toPorts.some((each) => isHttp(each) && sharesTcpPort(each.ports, [HTTPS])))
    .flatMap(({ toFQDNs = [] }) => toFQDNs.map(selectorName));
}
