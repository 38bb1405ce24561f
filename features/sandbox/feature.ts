/** Sandboxes: what `weir run` adds to a container, and what `weir allow` adds to a running one. */
import type { IncomingMessage } from 'node:http';
import {
  type api,
  type AuditChange,
  backgroundTasks,
  type Routes,
  UserError,
} from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  storeSubsystem,
} from '../../base/feature/index.ts';
import { isPeerInContainer } from '../../base/kernel/index.ts';
import { dockerSubsystem } from '../../driver/feature.ts';
import {
  endpointsSubsystem,
  extensionsSubsystem,
  policyLabelsSubsystem,
  presetsSubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { monitorSubsystem } from '../../observe/feature.ts';
import { TRACE_NEEDS } from '../trace/feature.ts';
import { AllowTable, isExpired, allowLabelValue } from './allow/allow-table.ts';
import { Allows } from './allow/allows.ts';
import { rulesOfItems } from './allow/checks.ts';
import { planSandbox } from './plan.ts';

/** The stored allows of `weir allow`. Those that have expired are not restored. */
export const allowTableSubsystem = defineSubsystem({
  name: 'stored allows',
  needs: [storeSubsystem, extensionsSubsystem, policyLabelsSubsystem],
  precedes: [endpointsSubsystem],
  open: ({ store, extensions, policyLabels }) => {
    const allowTable = new AllowTable(store);
    extensions.allows.push((sandbox) => allowTable.identityIn(sandbox));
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

const REVIEW_MS = 1_000;

/** What `weir allow` has added to running containers. */
export const allowsSubsystem = defineSubsystem({
  name: 'allows',
  needs: [
    ...TRACE_NEEDS,
    auditLogSubsystem,
    policyLabelsSubsystem,
    presetsSubsystem,
    runtimeSubsystem,
    dockerSubsystem,
    monitorSubsystem,
    allowTableSubsystem,
  ],
  open: (inputs) => {
    const allows = new Allows(inputs, inputs.allowTable);
    const review = {
      name: 'end expired allows',
      everyMs: REVIEW_MS,
      run: () => allows.review(),
      isVital: true,
    };
    allows.onEnded.add((cause, ended) =>
      logged((change) => inputs.auditLog.write({ origin: 'agent' }, change), cause, ended),
    );
    const sharedRoutes: Routes = {
      ...allowRoutes(allows),
      planSandbox: ({ body }) => planSandbox(inputs, body()),
    };
    return { sharedRoutes, ...backgroundTasks(inputs.supervisor, [review]) };
  },
});

/** Only processes of the host may change allows. */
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

export const sandboxFeature: Feature = { subsystems: [allowsSubsystem] };
