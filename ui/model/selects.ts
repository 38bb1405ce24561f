/** Finds the rules that apply to a container. */
import type { api } from '../../base/core/index.ts';

interface Selector {
  matchLabels?: Record<string, string>;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}

/** A key without a source matches the labels of any source. */
function valuesFor(labels: readonly string[], key: string): string[] {
  const wanted = key.replace(/^any:/, '');
  return labels.flatMap((label) => {
    const [name = '', ...value] = label.split('=');
    return name === wanted || name.slice(name.indexOf(':') + 1) === wanted ? [value.join('=')] : [];
  });
}

export function selects(rule: api.Rule, { identity, containerName }: api.Endpoint): boolean {
  if (rule['nodeSelector'] !== undefined) return false;
  const labels = [...identity.labels, `weir:name=${containerName}`];
  const { matchLabels = {}, matchExpressions = [] } = (rule['endpointSelector'] ?? {}) as Selector;
  return (
    Object.entries(matchLabels).every(([key, value]) => valuesFor(labels, key).includes(value)) &&
    matchExpressions.every(({ key, operator, values = [] }) => {
      const found = valuesFor(labels, key);
      const isIn = operator.endsWith('In') ? found.some((each) => values.includes(each)) : found.length > 0;
      return isIn !== operator.includes('Not');
    })
  );
}
