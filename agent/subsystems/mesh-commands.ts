/** The commands and the status of the mesh, and the reception of clusters that have a token. */
import type { Task } from '../../base/core/index.ts';
import type { HostQuery } from '../../features/mesh/index.ts';
import {
  CHECK_QUESTION,
  checkHost,
  commandsOptions,
  meshCalls,
  STATES_QUESTION,
} from '../cluster/mesh-calls.ts';
import { meshStatus } from '../views/mesh.ts';
import { defineSubsystem } from '../subsystem.ts';
import { clusterSubsystem } from './cluster.ts';
import { datapathSubsystem } from './datapath.ts';
import { encryptionSubsystem } from './encryption.ts';
import { meshSettingsSubsystem } from './mesh-settings.ts';
import { meshSubsystem } from './mesh.ts';
import { networksSubsystem } from './networks.ts';
import { policyLabelsSubsystem } from './policy-labels.ts';
import { spanSubsystem } from './span.ts';

const EXPIRE_MS = 3_600_000;

export const meshCommandsSubsystem = defineSubsystem({
  name: 'commands of the mesh',
  needs: [
    clusterSubsystem,
    meshSettingsSubsystem,
    networksSubsystem,
    policyLabelsSubsystem,
    datapathSubsystem,
    encryptionSubsystem,
    spanSubsystem,
    meshSubsystem,
  ],
  open: (inputs) => {
    const { mesh, meshSettings, questions, supervisor } = inputs;
    let expiry: Task | undefined;
    questions.handle(CHECK_QUESTION, (query: HostQuery) => checkHost(inputs, query));
    questions.handle(STATES_QUESTION, () => mesh.current?.states() ?? []);
    mesh.onStart.add(async (started) => {
      const options = await commandsOptions(inputs);
      started.joining = new (await import('../../features/mesh/index.ts')).Joining(options);
      expiry ??= supervisor.start({
        name: 'delete expired tokens of the mesh',
        afterMs: EXPIRE_MS,
        everyMs: EXPIRE_MS,
        run: async () => void (await options.registry.validTokens()),
      });
    });
    return {
      meshCalls: meshCalls(inputs),
      status: { mesh: () => meshStatus(meshSettings?.self, mesh.current?.states() ?? []) },
      close: () => expiry?.stop(),
    };
  },
});
