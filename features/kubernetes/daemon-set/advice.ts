/**
 * Describes errors for the users of the Helm chart, who set the chart's values instead of flags. The agent's hints name
 * flags such as `--subnet`, because its code also serves hosts without Kubernetes. So the pod replaces the hint, which
 * it chooses by the error's code. Messages about the node's state need no replacement, because the agent builds them
 * from remedies.ts.
 */
import { CommandError } from '../../../base/command/index.ts';
import { describeError } from '../../../base/core/index.ts';
import { POD_NETWORK } from '../../../base/identity/index.ts';
import { CHART_REMEDIES } from '../remedies.ts';

const OTHER_SUBNETS = "choose other subnets with the chart's value subnets";

const HINTS: Partial<Record<string, string>> = {
  CNI_FILE_UNWRITABLE: `choose other folders with ${CHART_REMEDIES.binDir} and ${CHART_REMEDIES.confDir}`,
  JOIN_REFUSED:
    "if the name is taken, set another node-name in /etc/weir/weir.yaml on this node, and restart weir's pod there",
  KUBECONFIG_INVALID: "check the chart's value apiServer, which has the form https://192.0.2.1:6443",
  POOL_OVERLAP: OTHER_SUBNETS,
  POOLS_EXHAUSTED: OTHER_SUBNETS,
  SUBNET_INVALID: `${OTHER_SUBNETS}; to replace those of an existing network, remove all pods and run: weir network delete ${POD_NETWORK}`,
};

/** Formats an error as one line, with a hint that fits the chart. */
export function adviceForChart(error: unknown): string {
  if (!(error instanceof CommandError)) return describeError(error);
  const hint = HINTS[error.code ?? ''];
  return hint === undefined ? describeError(error) : `${error.problem} (${hint})`;
}
