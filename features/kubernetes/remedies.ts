/**
 * The advice at the end of warnings and errors about a Kubernetes node, in two versions. Users who have installed weir
 * by hand are told to run commands such as `weir kubernetes install`. Users of the Helm chart never run those, so they
 * are told to restart weir's pod or to change the chart's values.
 */
import { existsSync } from 'node:fs';
import { installedPath } from '../../base/core/index.ts';

export interface Remedies {
  installAgain: string;
  /** The remedy if Kubernetes has no node with this host's name. */
  installWithNodeName: string;
  createCluster: string;
  startOrJoin: string;
  /** What the user calls the setting for the folder of CNI plugins. */
  binDir: string;
  /** What the user calls the setting for the folder of CNI configurations. */
  confDir: string;
}

export const COMMAND_REMEDIES: Remedies = {
  installAgain: 'run `weir kubernetes install` again',
  installWithNodeName: 'run `weir kubernetes install` again with its --node-name',
  createCluster: 'run `weir cluster init` on one node, and `weir cluster join` on all others',
  startOrJoin: 'start it, or run `weir cluster join` there',
  binDir: '--bin-dir',
  confDir: '--conf-dir',
};

const RESTART_POD = "restart weir's pod on this node";
const SEE_PODS = "see the logs of weir's pods, and the chart's values nodeSelector and tolerations";

export const CHART_REMEDIES: Remedies = {
  installAgain: RESTART_POD,
  installWithNodeName: RESTART_POD,
  createCluster: SEE_PODS,
  startOrJoin: SEE_PODS,
  binDir: "the chart's value cni.binDir",
  confDir: "the chart's value cni.confDir",
};

/**
 * The name of a file that the chart's pod creates in /opt/weir. It distinguishes the pod's copy of weir from one that
 * the archive or the RPM has installed.
 */
export const MARK = 'daemon-set';

/** Returns the remedies that fit how this agent was installed. */
export function ownRemedies(): Remedies {
  return existsSync(installedPath(MARK)) ? CHART_REMEDIES : COMMAND_REMEDIES;
}
