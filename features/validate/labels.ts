/** Checks one label or network option as the agent would, as far as that does not depend on the host. */
import { CONTAINER_LABELS, isUnknownLabel, knownKeys } from '../../base/core/index.ts';
import { parseNetworkOptions, parseSources } from '../../network/endpoint/index.ts';
import { parseLabels } from '../../network/service/index.ts';
import * as policy from '../../policy/index.ts';
import { parseLocalhostPorts } from '../sandbox/index.ts';
import { checkSecretsLabel } from '../secrets/index.ts';

type Labels = Readonly<Record<string, string>>;

/** The labels that are valid only together with another one. */
export const COMPANIONS: ReadonlyMap<string, string> = new Map([
  ['weir.publish', 'weir.service'],
  ['weir.no-inspect', 'weir.inspect'],
]);

/** Checks the label `key` of a container. Throws UserError if it would not start, and otherwise returns warnings. */
export function checkLabel(key: string, all: Labels, presets: policy.Presets): string[] {
  const value = all[key] ?? '';
  const labels = Object.fromEntries(
    Object.entries(all).filter(([each]) => each === key || each === COMPANIONS.get(key)),
  );
  policy.checkPolicyLabels(labels, presets);
  policy.checkOtherKeys(labels);
  policy.checkSandboxLabels(labels);
  checkSecretsLabel(labels);
  parseLabels(labels);
  if (key === 'weir.sources') parseSources(value, []);
  if (key === 'weir.localhost') parseLocalhostPorts(value);
  if (key === 'weir.no-inspect') checkExemptions(all, presets);
  if (isUnknownLabel(key)) return [`label ${key} is unknown (${knownKeys(CONTAINER_LABELS)})`];
  if (!key.startsWith('weir.')) return [];
  const doubts = policy.doubtsAbout(all).filter((doubt) => doubt.startsWith(`label ${key}:`));
  return doubts.length > 0 ? doubts : likelyMistakes(key, value);
}

/** Does the same for an option of a network. */
export function checkOption(key: string, value: string, presets: policy.Presets): string[] {
  policy.checkPolicyTexts(parseNetworkOptions({ [key]: value }).policy ?? {}, 'option', presets);
  return likelyMistakes(key, value);
}

function likelyMistakes(key: string, value: string): string[] {
  return policy.isPolicyKey(key) ? policy.mistakesIn(value).map((mistake) => `${key} ${mistake}`) : [];
}

function checkExemptions(labels: Labels, presets: policy.Presets): void {
  const declared = new policy.DeclaredRules({ mode: 'on', optionsOf: () => ({}), presets });
  const egress = `container:weir.egress=${labels['weir.egress'] ?? 'none'}`;
  policy.checkExemptNames(
    declared.of([egress, ...policy.denyLabels(labels), ...policy.inspectLabels(labels)]),
  );
}
