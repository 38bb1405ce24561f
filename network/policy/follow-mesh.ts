/**
 * Recomputes the policy in the kernel when this cluster's part in a mesh, a group of connected weir clusters, changes.
 * The same rules then have another effect: rules can refer to this cluster by its name in the mesh, and the default
 * isolation depends on which networks other clusters see (`weir.span=mesh`).
 */
import type { Supervisor } from '../../base/core/index.ts';
import type { MeshSettings } from '../../cluster/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { Networks } from '../endpoint/index.ts';

interface Sources {
  supervisor: Supervisor;
  networks: Pick<Networks, 'list' | 'onChange'>;
  meshSettings: Pick<MeshSettings, 'self' | 'onChange'> | undefined;
}

/**
 * Computes the policy again when the cluster's name or its mesh networks change. `weir status` shows a failure until a
 * retry succeeds.
 */
export function followMesh(
  { enforcement }: Pick<Datapath, 'enforcement'>,
  { supervisor, networks, meshSettings }: Sources,
): void {
  if (meshSettings === undefined) return;
  const current = (): string =>
    JSON.stringify([
      meshSettings.self?.name,
      networks.list().flatMap(({ name, isMesh }) => (isMesh && name) ?? []),
    ]);
  let applied = current();
  const run = (): void => {
    if (current() === applied) return;
    enforcement.refresh();
    applied = current();
  };
  // With `isVital`, a task that keeps failing is a failure in `weir status`, not a warning.
  const task = supervisor.start({ name: 'apply the settings of the mesh to the policy', run, isVital: true });
  for (const { onChange } of [networks, meshSettings]) onChange.add(() => task.wake());
}
