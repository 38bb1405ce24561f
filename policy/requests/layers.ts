/**
 * Combines the verdicts of several sources of rules on one HTTP, Kafka or TLS request. Each source, such as a
 * container's label or its network's option, is a "layer", and each rule in it a "clause" (filter.ts). Every layer must
 * allow the request, so that one source cannot lift the restrictions of another.
 */
import type { Clause } from './filter.ts';
import type { RequestVerdict } from './request.ts';

/**
 * Allows a request if every layer does. `allowing` returns the clause of a layer that allows the request, if any. The
 * verdict names the allowing rule of the first layer, or the first rule of the layer that denies; 0 stands for no rule.
 */
export function decideLayers<Match>(
  layers: readonly (readonly Clause<Match>[])[],
  allowing: (layer: readonly Clause<Match>[]) => Clause<Match> | undefined,
): RequestVerdict {
  let rule = 0;
  for (const layer of layers) {
    const clause = allowing(layer);
    if (clause === undefined) return { isAllowed: false, rule: layer[0]?.rule ?? 0 };
    rule ||= clause.rule;
  }
  return { isAllowed: true, rule };
}
