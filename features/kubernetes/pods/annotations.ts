/** The annotations `weir.ingress` and `weir.egress`. They only restrict: a pod's author must not open what is closed. */
import { CONTAINER_LABELS, UserError } from '../../../base/core/index.ts';
import {
  checkRestriction,
  type Direction,
  isPolicyKey,
  POLICY_KEYS,
  type PolicyTexts,
  type Presets,
} from '../../../policy/index.ts';
import type { Pod } from './kinds.ts';

export interface AnnotatedRules {
  /** A list with a mistake allows nothing. */
  rules: PolicyTexts;
  mistakes: UserError[];
}

const DIRECTIONS: readonly Direction[] = ['ingress', 'egress'];

export function rulesOfPod({ annotations }: Pod, presets: Presets | undefined): AnnotatedRules {
  const rules: PolicyTexts = {};
  const mistakes = Object.keys(annotations)
    .filter((key) => !isPolicyKey(key))
    .map(unsupported);
  for (const direction of DIRECTIONS) {
    const text = annotations[POLICY_KEYS[direction]];
    if (text === undefined) continue;
    rules[direction] = withProbes(direction, text);
    try {
      // the first check names the position of a mistake as the author sees it
      for (const each of [text, withProbes(direction, text)])
        checkRestriction(direction, each, 'annotation', presets);
    } catch (error) {
      if (!(error instanceof UserError)) throw error;
      mistakes.push(error);
      rules[direction] = withProbes(direction, 'none');
    }
  }
  return { rules, mistakes };
}

/** Describes the labels of a pod that would configure weir on a container. */
export function describeIdleLabels({ labels }: Pod): string[] {
  return CONTAINER_LABELS.filter(({ key }) => Object.hasOwn(labels, key)).map(
    ({ key }) =>
      `label ${key} has no effect on a pod${isPolicyKey(key) ? ': write it as an annotation' : ''}`,
  );
}

/** kubelet's probes come from the host. */
function withProbes(direction: Direction, text: string): string {
  if (direction === 'egress') return text;
  return text.trim() === 'none' ? 'host' : `${text.trimEnd()}\nhost`;
}

function unsupported(key: string): UserError {
  const hint =
    key === 'weir.secrets'
      ? "remove it: weir's secrets are not bound to namespaces, so pods get none"
      : 'remove it: pods can have only weir.ingress and weir.egress';
  return new UserError('POLICY_LABEL_INVALID', `annotation ${key} is not supported`, { hint });
}
