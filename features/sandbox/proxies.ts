/** A sandbox needs no proxy variables. With one, its programs either reach nothing, or every site. */
import type { api } from '../../base/core/index.ts';
import { allowedProxyWarnings, findProxyVariables } from '../../policy/index.ts';

interface ProxySources {
  /** Those that the user has set. */
  own: Record<string, string>;
  /** The image's environment. */
  ofImage: readonly string[];
  hasUpstreamProxy: boolean;
}

/** Empties the image's variables, unless a rule allows their proxy. */
export function proxyPlan(
  egress: string,
  { own, ofImage, hasUpstreamProxy }: ProxySources,
): Pick<api.SandboxPlan, 'variables' | 'warnings'> {
  const given = findProxyVariables(Object.entries(own).map((pair) => pair.join('=')));
  const inherited = findProxyVariables(ofImage).filter(({ variable }) => !Object.hasOwn(own, variable));
  const allowed = allowedProxyWarnings(egress, [...given, ...inherited]);
  if (allowed.length > 0) return { variables: {}, warnings: allowed };
  const remedy = hasUpstreamProxy ? '' : '; to use that proxy, set upstream-proxy for the agent';
  const warnings = [
    ...given.slice(0, 1).map(({ variable }) => `${variable} names a proxy that no rule allows: leave it out`),
    ...inherited
      .slice(0, hasUpstreamProxy ? 0 : 1)
      .map(({ variable }) => `the image's ${variable} is ignored`),
  ];
  return {
    variables: Object.fromEntries(inherited.map(({ variable }) => [variable, ''])),
    warnings: warnings.map((text) => text + remedy),
  };
}
