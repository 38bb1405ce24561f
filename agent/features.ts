/**
 * Lists what the agent consists of. A feature, such as the host firewall, bundles subsystems and the clean-up for
 * `weir cleanup`. This file also defines the three subsystems that belong to no feature: the API, the search for drift,
 * and the release of free memory.
 */
import { release } from 'node:os';
import { COMPARE_MS, backgroundTasks, listenOnSocket, readBuild } from '../base/core/index.ts';
import {
  apiSocket,
  auditLogSubsystem,
  baseFeature,
  defineSubsystem,
  type Feature,
  listening,
  routerSubsystem,
  collectStatus,
  type SubsystemDefinition,
} from '../base/feature/index.ts';
import { releaseFreePages } from '../base/kernel/index.ts';
import { clusterFeature, clusterSubsystem } from '../cluster/feature.ts';
import { compareMembershipFiles } from '../cluster/index.ts';
import { dockerFeature } from '../driver/feature.ts';
import { dockerSettings } from '../driver/settings.ts';
import { adoptFeature } from '../features/adopt/feature.ts';
import { blockFeature } from '../features/block/feature.ts';
import { bridgesFeature } from '../features/bridges/feature.ts';
import { cniFeature } from '../features/cni/feature.ts';
import { cutFeature } from '../features/cut/feature.ts';
import { firewallFeature } from '../features/firewall/feature.ts';
import { floatingFeature } from '../features/floating/feature.ts';
import { kubernetesFeature } from '../features/kubernetes/feature.ts';
import { l7Feature } from '../features/l7/feature.ts';
import { meshFeature } from '../features/mesh/feature.ts';
import { notifyFeature } from '../features/notify/feature.ts';
import { namesFeature } from '../features/names/feature.ts';
import { pageFeature } from '../features/page/feature.ts';
import { psFeature } from '../features/ps/feature.ts';
import { protectFeature } from '../features/protect/feature.ts';
import { deadlinesFeature } from '../features/deadlines/feature.ts';
import { sandboxFeature } from '../features/sandbox/feature.ts';
import { secretsFeature } from '../features/secrets/feature.ts';
import { multiHostFeature } from '../features/multi-host/feature.ts';
import { suggestFeature } from '../features/suggest/feature.ts';
import { traceFeature } from '../features/trace/feature.ts';
import { networkFeature, readySubsystem } from '../network/feature.ts';
import { observeFeature } from '../observe/feature.ts';
import { lateRouter } from './api/late-router.ts';
import { openUserSocket } from './api/user-socket.ts';
import type { AgentConfig } from './config/settings.ts';
import { withNeeds } from './lifecycle.ts';

/** All features, each after those that it needs. `weir cleanup` goes through them in reverse order. */
export const FEATURES: readonly Feature<AgentConfig>[] = [
  baseFeature,
  clusterFeature,
  networkFeature,
  observeFeature,
  dockerFeature,
  secretsFeature,
  multiHostFeature,
  namesFeature,
  l7Feature,
  blockFeature,
  floatingFeature,
  firewallFeature,
  cniFeature,
  kubernetesFeature,
  meshFeature,
  notifyFeature,
  bridgesFeature,
  traceFeature,
  psFeature,
  cutFeature,
  adoptFeature,
  suggestFeature,
  deadlinesFeature,
  sandboxFeature,
  protectFeature,
  pageFeature,
];

const RELEASE_MS = 30_000;

const build = readBuild();
const featureSubsystems = FEATURES.flatMap(({ subsystems }) => subsystems);

/**
 * Serves the API for `weir` and scripts, and a part of it (`sharedRoutes`) for users of Docker.
 *
 * `readySubsystem` marks the point of the start after which containers may start. The API opens before that point,
 * because a container may mount the API's socket. It opens after all subsystems that do not wait for that point,
 * because clients treat a response as proof that the agent works.
 */
const apiSubsystem = defineSubsystem({
  name: 'API',
  needs: [
    auditLogSubsystem,
    dockerSettings,
    routerSubsystem,
    ...featureSubsystems.filter((each) => !withNeeds([each]).has(readySubsystem)),
  ],
  precedes: [readySubsystem],
  open: (inputs) => {
    const { config, all, drift, supervisor, auditLog } = inputs;
    const options = { log: inputs.log.child('api'), auditLog };
    inputs.router.set((routes) => lateRouter(routes, options));
    const main = listening(() =>
      listenOnSocket(lateRouter({ ...all.routes, ...all.sharedRoutes }, options), apiSocket(config)),
    );
    const sockets = [
      main,
      openUserSocket(inputs, () => lateRouter(all.sharedRoutes, { ...options, isShared: true })),
    ];
    return {
      comparisons: main.comparisons ?? [],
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

/**
 * Runs the comparisons of all subsystems periodically. A comparison finds drift: a difference between the agent's state and
 * another source, such as the kernel or Docker (base/core/drift.ts). The API also runs them for each `weir status`.
 */
const driftSubsystem = defineSubsystem({
  name: 'drift',
  needs: [
    clusterSubsystem,
    readySubsystem, // comparisons expect the restored state
  ],
  open: ({ drift, supervisor, managed }) => {
    const tasks = backgroundTasks(supervisor, [
      { name: 'look for drift', afterMs: COMPARE_MS, everyMs: COMPARE_MS, run: () => drift.compare() },
    ]);
    return {
      comparisons: [compareMembershipFiles(managed)],
      status: { drift: () => drift.status() },
      serve: tasks.serve,
      close: async () => {
        await drift.close();
        await tasks.close();
      },
    };
  },
});

/** Periodically returns to the kernel the free memory that the start, or a burst of work, has left. */
const memorySubsystem = defineSubsystem({
  name: 'memory',
  needs: [readySubsystem],
  open: ({ supervisor }) =>
    backgroundTasks(supervisor, [
      { name: 'release free memory', everyMs: RELEASE_MS, run: releaseFreePages },
    ]),
});

/** All subsystems, in the order in which the agent opens them as far as their needs allow. */
export const SUBSYSTEMS: readonly SubsystemDefinition[] = [
  apiSubsystem,
  ...featureSubsystems,
  memorySubsystem,
  driftSubsystem, // last, so that no repair runs while the others close
];
