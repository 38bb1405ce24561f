/**
 * Builds the result of `weir status`. Each part of the agent provides checks that return ok, warning or failure with a
 * message. This file runs them all, adds a line about failing background tasks, orders the lines, and derives the
 * overall state.
 */
import { describeError } from '../core/index.ts';
import type { api, Checks, Supervisor } from '../core/index.ts';

/** Order of the lines of `weir status`. Other components follow. */
const ORDER = `
  node kvstore health docker bridges datapath maps uplink firewall host-firewall services floating ipam endpoints policy requests monitor
  ca secrets presets history upstream-proxy metrics audit-log flow-file encryption mesh`
  .trim()
  .split(/\s+/);
const RANK = { ok: 0, warning: 1, failure: 2 } as const;
/**
 * This many consecutive failures of a vital task make the status a failure. Fewer can be transient, as when a device
 * disappears during a repair.
 */
const FAILURES_UNTIL_BROKEN = 3;

/** Runs all checks, and returns their results for `weir status`. The overall state is the worst of them. */
export async function collectStatus(checks: Checks, supervisor: Supervisor): Promise<api.Status> {
  const all: Checks = { ...checks, tasks: () => tasks(supervisor) };
  const results = [...new Set([...ORDER, ...Object.keys(all)])].flatMap((name) => {
    const check = all[name];
    return check === undefined
      ? []
      : runCheck(check).then((component) => (component ? [[name, component] as const] : []));
  });
  const components = Object.fromEntries((await Promise.all(results)).flat());
  const worst = Object.values(components).reduce<api.Health>(
    (state, item) => (RANK[item.state] > RANK[state] ? item.state : state),
    'ok',
  );
  return { state: worst, components };
}

/** Runs a check. If it throws, its component is reported as a failure, and the others are still shown. */
async function runCheck(check: Checks[string]): Promise<api.Component | undefined> {
  try {
    return await check();
  } catch (error) {
    return { state: 'failure', message: `cannot be checked: ${describeError(error)}` };
  }
}

/** Reports failing background tasks and unhandled promise rejections. */
function tasks(supervisor: Supervisor): api.Component {
  const { failing, rejections } = supervisor;
  const details = { failing: failing.length, unhandledRejections: rejections };
  if (failing.length > 0) {
    const reasons = failing.map(({ name, reason }) => `cannot ${name}, trying again: ${reason}`);
    const isBroken = failing.some(
      ({ isVital, failures }) => isVital === true && failures >= FAILURES_UNTIL_BROKEN,
    );
    return { state: isBroken ? 'failure' : 'warning', message: reasons.join('; '), details };
  }
  if (rejections === 0) return { state: 'ok', message: 'all background tasks work', details };
  const message = `${rejections} unhandled rejections: a bug, please report the log`;
  return { state: 'warning', message, details };
}
