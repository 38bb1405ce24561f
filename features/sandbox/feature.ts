/**
 * The agent's subsystems for sandboxes. A sandbox is a container that `weir run` starts, and that reaches only what its
 * options allow. The subsystems plan such a container (plan.ts), stop it when its `weir run` ends (jobs.ts), and relay
 * its connections to the host's loopback device (localhost.ts). They also keep the "allows": the egress entries that
 * `weir allow` adds to any running container (allow/).
 */
import type { IncomingMessage } from 'node:http';
import {
  type api,
  type AuditChange,
  backgroundTasks,
  type Routes,
  type Task,
  UserError,
} from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { isPeerInContainer, peerCredentials } from '../../base/kernel/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import {
  endpointsSubsystem,
  extensionsSubsystem,
  policyLabelsSubsystem,
  presetsSubsystem,
  readySubsystem,
  redirectSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { clusterEndpoints, endpointViews } from '../../network/index.ts';
import { monitorSubsystem } from '../../observe/feature.ts';
import { bridgesSubsystem } from '../bridges/feature.ts';
import { deadlinesSubsystem } from '../deadlines/feature.ts';
import { loopbackProxySubsystem } from '../l7/feature.ts';
import { meshSubsystem } from '../mesh/feature.ts';
import { authoritySubsystem } from '../secrets/feature.ts';
import { TRACE_NEEDS } from '../trace/feature.ts';
import { findRuleHome, traceContainers, traceHere } from '../trace/index.ts';
import { allowLabelValue, AllowTable, isExpired } from './allow/allow-table.ts';
import { Allows } from './allow/allows.ts';
import { rulesOfItems } from './allow/checks.ts';
import { Jobs, JobTable } from './jobs.ts';
import { followContainers, LOCALHOST_KEY, LocalhostRelays, parseLocalhostPorts } from './localhost.ts';
import { findRoute, publishFlow, publishRefusal } from './localhost-verdicts.ts';
import { planSandbox } from './plan.ts';
import { Starts } from './starts.ts';

/**
 * The stored allows of `weir allow`. Those that have expired are not restored. They are loaded before the endpoints, whose
 * identities depend on them.
 */
export const allowTableSubsystem = defineSubsystem({
  name: 'stored allows',
  needs: [storeSubsystem, extensionsSubsystem, policyLabelsSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ store, extensions, policyLabels }) => {
    const allowTable = new AllowTable(store);
    extensions.allowIn.set((sandbox) => allowTable.identityIn(sandbox));
    const restore = async (): Promise<void> => {
      await allowTable.load();
      for (const record of allowTable.all()) {
        const items = record.allows.filter((allow) => !isExpired(allow)).map(({ rule }) => rule);
        policyLabels.allows.set(allowLabelValue(record), items);
        await policyLabels.follow(rulesOfItems({ policyLabels }, items));
      }
    };
    return { allowTable, restore };
  },
});

/** The interval at which expired allows are ended. It is also the longest delay between retries of the jobs' task. */
const REVIEW_MS = 1_000;

/** What `weir allow` has added to running containers. */
export const allowsSubsystem = defineSubsystem({
  name: 'allows',
  needs: [
    ...TRACE_NEEDS,
    extensionsSubsystem,
    authoritySubsystem,
    auditLogSubsystem,
    policyLabelsSubsystem,
    presetsSubsystem,
    redirectSubsystem,
    runtimeSubsystem,
    dockerSubsystem,
    monitorSubsystem,
    allowTableSubsystem,
    deadlinesSubsystem,
    meshSubsystem,
    bridgesSubsystem,
  ],
  open: (inputs) => {
    const isProtected = (id: string): boolean => {
      const labels =
        endpointViews(inputs).find(({ containerId }) => containerId === id)?.identity.labels ?? [];
      return findRuleHome(inputs.datapath.enforcement.compiled, labels, 'egress') === 'review';
    };
    const allows = new Allows(
      {
        ...inputs,
        isProtected,
        setDeadline: (time) => inputs.deadlines.set('allows', time),
        trace: (query) => traceHere(inputs, query),
        traceInCluster: (query) => traceContainers(inputs, query),
        allEndpoints: () => clusterEndpoints(inputs),
      },
      inputs.allowTable,
    );
    const review = {
      name: 'end expired allows',
      everyMs: REVIEW_MS,
      run: () => allows.review(),
      // If the task keeps failing, `weir status` shows a failure and not only a warning.
      isVital: true,
    };
    allows.onEnded.add((cause, ended) =>
      logged((change) => inputs.auditLog.write({ origin: 'agent' }, change), cause, ended),
    );
    // Shared routes are open to every user who can open Docker's socket.
    const sharedRoutes: Routes = {
      ...allowRoutes(allows),
      planSandbox: ({ body }) => planSandbox(inputs, body()),
      listUnanswered: ({ query }) =>
        inputs.connections
          .unansweredFrom(query.source ?? [])
          .map(({ sourcePort, destination, destinationPort }) => ({
            sourcePort,
            ip: destination,
            port: destinationPort,
          })),
    };
    return { allows, sharedRoutes, ...backgroundTasks(inputs.supervisor, [review]) };
  },
});

/** Leaves no allow behind that could outlast its time: an agent whose timer ends with it suspends them when it stops. */
export const lastReviewSubsystem = defineSubsystem({
  name: 'allows of a stopped agent',
  needs: [
    allowsSubsystem,
    deadlinesSubsystem,
    readySubsystem, // the proxies must still follow the rules when this closes
  ],
  open: ({ allows, deadlines }) => {
    let hasServed = false;
    const close = async (): Promise<void> => {
      if (hasServed) await (deadlines.outlivesAgent ? allows.review() : allows.suspendTimed());
    };
    return { serve: () => void (hasServed = true), close };
  },
});

/** Returns the routes for allows. Only processes of the host may change them. */
export function allowRoutes(allows: Pick<Allows, 'list' | 'get' | 'add' | 'remove'>): Routes {
  return {
    listAllows: () => allows.list(),
    getAllows: ({ id }) => allows.get(id),
    addAllows: async ({ id, body, request, audit }) => {
      requireHost(request);
      return logged(audit, 'add', await allows.add(id, body()));
    },
    removeAllows: async ({ id, query: { rule = [] }, request, audit }) => {
      requireHost(request);
      return logged(audit, 'remove', await allows.remove(id, rule));
    },
  };
}

function requireHost({ socket }: IncomingMessage): void {
  if (isPeerInContainer(socket))
    throw new UserError('ALLOW_REFUSED', 'a process in a container cannot change allows', {
      hint: 'run "weir allow" on the host',
    });
}

/** Writes a change of allows to the audit log, unless it is empty, and returns `changed`. */
function logged(
  audit: (change: AuditChange) => void,
  change: string,
  changed: api.ContainerAllows,
): api.ContainerAllows {
  const { container, containerId } = changed;
  const [rules, expiresAt] = [changed.allows.map(({ rule }) => rule), changed.allows[0]?.expiresAt];
  if (rules.length > 0)
    audit({
      event: `allow.${change}`,
      container,
      containerId,
      rules,
      ...(change === 'add' && { expiresAt }),
    });
  return changed;
}

/**
 * The stored jobs: the sandboxes that must end with their `weir run` (jobs.ts). It also checks `weir.localhost` when a
 * container joins a network, and records the start for `weir report`.
 */
export const jobTableSubsystem = defineSubsystem({
  name: 'stored jobs of sandboxes',
  needs: [storeSubsystem, extensionsSubsystem, policyLabelsSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ store, extensions, policyLabels }) => {
    const starts = new Starts();
    const jobTable = new JobTable(store);
    extensions.addressLabels.push((_labels, addresses) => jobTable.labelsFor(addresses));
    extensions.labelChecks.push((labels) => void parseLocalhostPorts(labels[LOCALHOST_KEY] ?? ''));
    extensions.memberships.push((next) => ({
      join: async (member) => {
        // The result is not needed: an invalid label throws, which keeps the container from starting.
        if (!policyLabels.isRestoring) parseLocalhostPorts(member.labels[LOCALHOST_KEY] ?? '');
        starts.add(member, policyLabels.isRestoring);
        await next.join(member);
      },
      leave: (key) => next.leave(key),
    }));
    return { jobTable, restore: () => jobTable.load(), sharedRoutes: { listStarts: () => starts.list() } };
  },
});

/** The interval at which the agent checks that the process of each `weir run` still exists. */
const JOB_MS = 200;

/** Stops each sandbox whose `weir run` process has ended. The task sleeps while there are no jobs. */
export const jobsSubsystem = defineSubsystem({
  name: 'jobs of sandboxes',
  needs: [jobTableSubsystem, endpointsSubsystem, dockerSubsystem, auditLogSubsystem],
  open: (inputs) => {
    const jobs = new Jobs(inputs, inputs.jobTable, (container, containerId) =>
      inputs.auditLog.write({ origin: 'agent' }, { event: 'sandbox.stop', container, containerId }),
    );
    let task: Task | undefined;
    const run = async (): Promise<number | undefined> => (
      await jobs.review(),
      jobs.isIdle ? undefined : JOB_MS
    );
    const sharedRoutes: Routes = {
      startJob: ({ id, request }) => jobs.start(id, request.socket).finally(() => task?.wake()),
      endJob: ({ id, query, request }) => {
        const { pid = 0 } = peerCredentials(request.socket) ?? {};
        return query.detach ? jobs.detach(id, pid) : jobs.end(id, pid, query.failed === true);
      },
    };
    return {
      sharedRoutes,
      serve: () =>
        void (task = inputs.supervisor.start({
          name: 'stop a sandbox whose weir run has ended',
          run,
          maxRetryMs: REVIEW_MS,
          isVital: true,
        })),
      close: () => task?.stop(),
    };
  },
});

/** Relays the ports of `weir.localhost` (localhost.ts). */
const localhostSubsystem = defineSubsystem({
  name: 'ports of localhost',
  needs: [...TRACE_NEEDS, runtimeSubsystem, dockerSubsystem, monitorSubsystem, loopbackProxySubsystem],
  open: (inputs) => {
    const relays = new LocalhostRelays({
      ...inputs,
      findRoute: (containerId, port) => findRoute(inputs, containerId, port),
      onRelayed: (containerId, clientPort, port) => publishFlow(inputs, { containerId, clientPort, port }),
      onRefused: (containerId, clientPort, port) => publishRefusal(inputs, { containerId, clientPort, port }),
    });
    return followContainers(relays, inputs);
  },
});

export const sandboxFeature: Feature = {
  subsystems: [allowsSubsystem, lastReviewSubsystem, jobsSubsystem, localhostSubsystem],
};
