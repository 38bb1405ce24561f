/**
 * The API routes behind `weir policy get`, `import`, `delete`, `validate`, `confirm`, `rollback` and `wait`.
 * ../policy/repository.ts stores and applies the imported rules. These routes read the requests, write each change to
 * the audit log, and report what the new rules select.
 */
import { type api, badRequest, type Call, monotonicClock, type Routes } from '../../base/core/index.ts';
import type { Cluster, Questions } from '../../cluster/index.ts';
import { compile, type CompiledPolicy, type Rule, selectRules } from '../../policy/index.ts';
import type { Datapath } from '../datapath/index.ts';
import type { PolicyLabels } from '../endpoint/index.ts';
import type { Extensions } from '../extensions.ts';
import { parseIfLarge, type PolicyFile } from '../policy/large-files.ts';
import type { PolicyRepository } from '../policy/repository.ts';
import type { Rollback } from '../policy/rollback.ts';
import type { NetworkConfig } from '../settings.ts';
import type { AuditedChange } from './policy-audit.ts';

const DEFAULT_WAIT_MS = 360_000;

interface Sources {
  config: NetworkConfig;
  cluster: Cluster | undefined;
  questions: Questions;
  extensions: Extensions;
  datapath: Datapath;
  policy: PolicyRepository;
  policyLabels: PolicyLabels;
  rollback: Rollback;
  audited: AuditedChange;
}

export function policyRoutes(parts: Sources): Routes {
  const { policy, audited } = parts;
  return {
    getPolicy: ({ query: { labels = [] } }) => ({
      revision: policy.revision,
      rules: [...policy.select(labels), ...selectRules(shownRules(parts), labels)].map(
        // `layer` is internal: policy files cannot set it.
        ({ layer: _layer, ...rule }) => rule,
      ),
    }),
    importPolicy: (call) => audited(call, 'policy.import', () => importPolicy(parts, call)),
    deletePolicy: (call) => {
      const { labels = [], all = false, ...options } = call.query;
      if (all === labels.length > 0) throw badRequest('select the rules: labels, or all=true');
      return audited(call, 'policy.delete', () => policy.delete(all ? 'all' : { labels }, options));
    },
    confirmPolicy: (call) => audited(call, 'policy.confirm', () => endPending(parts, 'confirm', call)),
    rollBackPolicy: (call) => audited(call, 'policy.rollback', () => endPending(parts, 'undo', call)),
    validatePolicy: async (call) => {
      const { after, imported } = policy.plan((await readImport(call)).files, { replaceAll: false });
      const compiled = compile(after, parts.datapath.enforcement.context.cluster?.());
      return { valid: true, count: imported.length, rules: await report(parts, compiled, imported) };
    },
    waitPolicy: ({ query: { revision, timeoutMs = DEFAULT_WAIT_MS }, response }) => {
      const aborted = new AbortController();
      response.on('close', () => aborted.abort());
      return waitForPolicy(parts, revision, timeoutMs, aborted.signal);
    },
  };
}

/** Makes each change wait for the other hosts, and adds those that have not confirmed it to its result. */
export function withHostsBehind(
  audited: AuditedChange,
  { hostsBehind }: Pick<Extensions, 'hostsBehind'>,
): AuditedChange {
  return async (call, event, change) => {
    const result = await audited(call, event, change);
    const behind = (await hostsBehind.value?.(result.revision)) ?? [];
    return behind.length === 0 ? result : { ...result, behind };
  };
}

/** Returns the files of an ImportRequest. A bare array is the content of one policy file. */
export async function readImport(
  call: Pick<Call<'importPolicy'>, 'body' | 'json'>,
): Promise<{ files: PolicyFile[]; replaceAll: boolean }> {
  const { text, value } = call.json();
  const request: api.ImportRequest = Array.isArray(value)
    ? { files: [{ name: 'request', text }] }
    : call.body();
  return { files: await parseIfLarge(request.files), replaceAll: request.replaceAll ?? false };
}

async function importPolicy(parts: Sources, call: Call<'importPolicy'>): Promise<api.Import> {
  const { files, replaceAll } = await readImport(call);
  const { revision, imported } = await parts.policy.import(files, { ...call.query, replaceAll });
  // A container's name becomes part of its identity only when a rule uses that name. Wait until the identities are
  // updated, or the report would say that such a rule selects nothing.
  await parts.policyLabels.follow(imported);
  return {
    revision,
    count: imported.length,
    rules: await report(parts, parts.datapath.enforcement.compiled, imported),
  };
}

/** Returns what each of `rules` selects, with warnings. A feature computes this; without one, the list is empty. */
async function report(
  { extensions }: Sources,
  compiled: CompiledPolicy,
  rules: readonly Rule[],
): Promise<api.RuleReport[]> {
  return (await extensions.ruleReports.value?.(compiled, rules)) ?? [];
}

/**
 * Returns the rules from container labels and network options, which `weir policy get` shows after the imported ones.
 * Leaves out the rules that the agent generates itself, such as those for its settings and for secrets.
 */
function shownRules({ datapath }: Sources): Rule[] {
  return datapath.enforcement.declared.filter(
    ({ isDefault, secret, inspect, onlyLabels }) => !(isDefault ?? secret ?? inspect ?? onlyLabels),
  );
}

interface WaitSources {
  config: NetworkConfig;
  policy: PolicyRepository;
  cluster: Cluster | undefined;
  questions: Pick<Questions, 'others'>;
}

/**
 * Waits until a revision of the policy is enforced. In a cluster it waits for all hosts, also for unreachable ones,
 * because their containers may still run with an earlier policy.
 */
export async function waitForPolicy(
  { policy, cluster, config, questions }: WaitSources,
  revision: number,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<api.Wait> {
  const end = monotonicClock.now() + timeoutMs;
  const own = await policy.wait(revision, timeoutMs, signal);
  const others = await cluster?.confirmations.wait('policy', revision, {
    hosts: () => {
      const running = cluster.nodes.list().flatMap(({ name, isLocal }) => (isLocal ? [] : name));
      return [...new Set([...running, ...questions.others])];
    },
    timeoutMs: Math.max(0, end - monotonicClock.now()),
    signal,
  });
  const missing = [...(own.reached ? [] : [config.nodeName]), ...(others ?? [])];
  const unreachable = others?.filter((name) => cluster?.nodes.isAbsent(name));
  return {
    revision: policy.revision,
    reached: missing.length === 0,
    missing,
    ...(unreachable && { unreachable }),
  };
}

/**
 * Confirms or undoes the changes that were made with `--rollback` and still wait for a confirmation: the change of the
 * policy, and any that a feature has made (`Extensions.pendingChanges`). Throws UserError POLICY_NOT_PENDING if there
 * are none.
 */
async function endPending(
  { extensions, rollback, policy }: Sources,
  outcome: 'confirm' | 'undo',
  { audit }: Pick<Call<'confirmPolicy'>, 'audit'>,
): Promise<api.Revision> {
  const hadFeatureChanges = (await extensions.pendingChanges.value?.(outcome, audit)) ?? false;
  return hadFeatureChanges && rollback.waiting === undefined
    ? { revision: policy.revision, count: 0 }
    : rollback[outcome]();
}
