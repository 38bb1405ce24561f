import type { SubsystemDefinition } from '../subsystem.ts';
import { answersSubsystem } from './answers.ts';
import { clusterSyncSubsystem, encryptionReportsSubsystem } from './cluster-tasks.ts';
import { cniSubsystem } from './cni.ts';
import { dockerEventsSubsystem } from './docker-events.ts';
import { dockerLookupsSubsystem } from './docker-lookups.ts';
import { driftSubsystem } from './drift.ts';
import { handoverSubsystem } from './handover.ts';
import { kubernetesSubsystem } from './kubernetes.ts';
import { meshNetworksSubsystem } from './mesh-networks.ts';
import { readySubsystem } from './ready.ts';
import { ruleStatusSubsystem } from './rule-status.ts';
import { serviceTasksSubsystem } from './service-tasks.ts';

/** The agent runs these, and all that they need. A subsystem that must follow another one has it in its `needs`. */
export const SUBSYSTEMS: readonly SubsystemDefinition[] = [
  readySubsystem,
  ruleStatusSubsystem,
  answersSubsystem,
  dockerEventsSubsystem,
  dockerLookupsSubsystem,
  cniSubsystem,
  kubernetesSubsystem,
  serviceTasksSubsystem,
  meshNetworksSubsystem,
  handoverSubsystem,
  clusterSyncSubsystem,
  encryptionReportsSubsystem,
  driftSubsystem, // last, so that no repair runs while the others close
];
