/** The pods of a Kubernetes node: their labels for the CNI plugin, and later changes of them. */
import type { Subsystem, Task } from '../../base/core/index.ts';
import type { Pods } from '../../features/kubernetes/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { enforcementSubsystem } from './enforcement.ts';
import { kubernetesPolicySubsystem } from './kubernetes-policy.ts';
import { kubernetesSubsystem } from './kubernetes.ts';
import { presetsSubsystem } from './presets.ts';

const MAX_RETRY_MS = 5_000;

export const kubernetesPodsSubsystem = defineSubsystem({
  name: 'pods of Kubernetes',
  needs: [
    kubernetesSubsystem,
    kubernetesPolicySubsystem,
    presetsSubsystem,
    datapathSubsystem,
    endpointsSubsystem,
    enforcementSubsystem,
  ],
  open: (inputs): Subsystem & { pods: Pods | undefined } => {
    const { kubernetes, supervisor, datapath, endpoints, presets } = inputs;
    if (kubernetes?.nodeName === undefined) return { pods: undefined };
    const { code, view, nodeName } = kubernetes;
    const hasPolicy = (): boolean => inputs.kubernetesPolicy?.isKnown === true;
    const pods = new code.Pods({
      view,
      nodeName,
      endpoints,
      presets,
      hasPolicy,
      ignoresRules: inputs.config.policyLabels === 'off',
    });
    let task: Task | undefined;
    pods.onChange.add(() => task?.wake());
    // an object may change while its pod starts
    datapath.onActivated.add(async () => task?.wake());
    datapath.onRemoving.add(() => task?.wake());
    return {
      pods,
      status: { 'kubernetes-pods': () => pods.status() },
      serve: () => {
        const run = (): Promise<void> => pods.update();
        task = supervisor.start({
          name: 'update the labels of pods',
          run,
          maxRetryMs: MAX_RETRY_MS,
          isVital: true,
        });
      },
      close: () => task?.stop(),
    };
  },
});
