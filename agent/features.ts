/** The features of the agent, and the subsystems that serve all of them. */
import { release } from 'node:os';
import { backgroundTasks, listenOnSocket, readBuild } from '../base/core/index.ts';
import {
  apiSocket,
  auditLogSubsystem,
  baseFeature,
  defineSubsystem,
  type Feature,
  listening,
  collectStatus,
  type SubsystemDefinition,
} from '../base/feature/index.ts';
import { releaseFreePages } from '../base/kernel/index.ts';
import { clusterFeature } from '../cluster/feature.ts';
import { dockerFeature } from '../driver/feature.ts';
import { dockerSettings } from '../driver/settings.ts';
import { blockFeature } from '../features/block/feature.ts';
import { cniFeature } from '../features/cni/feature.ts';
import { firewallFeature } from '../features/firewall/feature.ts';
import { floatingFeature } from '../features/floating/feature.ts';
import { kubernetesFeature } from '../features/kubernetes/feature.ts';
import { l7Feature } from '../features/l7/feature.ts';
import { meshFeature } from '../features/mesh/feature.ts';
import { namesFeature } from '../features/names/feature.ts';
import { sandboxFeature } from '../features/sandbox/feature.ts';
import { secretsFeature } from '../features/secrets/feature.ts';
import { spanFeature } from '../features/span/feature.ts';
import { suggestFeature } from '../features/suggest/feature.ts';
import { traceFeature } from '../features/trace/feature.ts';
import { networkFeature, readySubsystem } from '../network/feature.ts';
import { observeFeature } from '../observe/feature.ts';
import { createRouter } from './api/router.ts';
import { openUserSocket } from './api/user-socket.ts';
import type { AgentConfig } from './config/settings.ts';
import { withNeeds } from './lifecycle.ts';

/** A feature follows those that it needs. `weir cleanup` goes through them backwards. */
export const FEATURES: readonly Feature<AgentConfig>[] = [
  baseFeature,
  clusterFeature,
  networkFeature,
  observeFeature,
  dockerFeature,
  secretsFeature,
  spanFeature,
  namesFeature,
  l7Feature,
  blockFeature,
  floatingFeature,
  firewallFeature,
  cniFeature,
  kubernetesFeature,
  meshFeature,
  traceFeature,
  suggestFeature,
  sandboxFeature,
];

const COMPARE_MS = 30_000;
const RELEASE_MS = 30_000;

const build = readBuild();
const ofFeatures = FEATURES.flatMap(({ subsystems }) => subsystems);

/**
 * Serves the API for `weir` and scripts, and a part of it for users of Docker. Clients take an answer as the sign that the
 * agent works, so it follows all subsystems that do not wait for containers. A container may mount its socket.
 */
const apiSubsystem = defineSubsystem({
  name: 'API',
  needs: [
    auditLogSubsystem,
    dockerSettings,
    ...ofFeatures.filter((each) => !withNeeds([each]).has(readySubsystem)),
  ],
  precedes: [readySubsystem],
  open: (inputs) => {
    const { config, all, drift, supervisor, auditLog } = inputs;
    const options = { log: inputs.log.child('api'), auditLog };
    const sockets = [
      listening(() =>
        listenOnSocket(createRouter({ ...all.routes, ...all.sharedRoutes }, options), apiSocket(config)),
      ),
      openUserSocket(inputs, () => createRouter(all.sharedRoutes, { ...options, isShared: true })),
    ];
    return {
      routes: {
        getStatus: () => drift.compare().then(() => collectStatus(all.checks, supervisor)),
        getVersion: () => ({ ...build, api: 'v1', node: process.version, kernel: release() }),
      },
      serve: async () => {
        for (const socket of sockets) await socket.serve?.();
      },
      close: async () => {
        for (const socket of sockets) await socket.close?.();
      },
    };
  },
});

/** Runs the comparisons of all subsystems periodically. The API also runs them for each `weir status`. */
const driftSubsystem = defineSubsystem({
  name: 'drift',
  needs: [readySubsystem], // comparisons expect the restored state
  open: ({ drift, supervisor }) => {
    const tasks = backgroundTasks(supervisor, [
      { name: 'look for drift', afterMs: COMPARE_MS, everyMs: COMPARE_MS, run: () => drift.compare() },
    ]);
    return {
      status: { drift: () => drift.status() },
      serve: tasks.serve,
      close: async () => {
        await drift.close();
        await tasks.close();
      },
    };
  },
});

/** Returns the memory that the start, or a burst of work, has left free. */
const memorySubsystem = defineSubsystem({
  name: 'memory',
  needs: [readySubsystem],
  open: ({ supervisor }) =>
    backgroundTasks(supervisor, [
      { name: 'release free memory', everyMs: RELEASE_MS, run: releaseFreePages },
    ]),
});

/** In the order in which the agent opens them, as far as their needs allow. */
export const SUBSYSTEMS: readonly SubsystemDefinition[] = [
  apiSubsystem,
  ...ofFeatures,
  memorySubsystem,
  driftSubsystem, // last, so that no repair runs while the others close
];
