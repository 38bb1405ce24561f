/**
 * `weir adopt` restarts containers to put them on networks with another driver, which is called a "move". This file
 * checks that they work as they did before: they run, are healthy, and accept connections on the same published ports.
 * If not, run.ts rolls the move back. A `Member` is the record of one such container from before the move.
 */
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Container, type Docker, endpointsOf } from '../docker.ts';
import { type Member, type Port, stateOf } from './journal.ts';

const POLL_MS = 200;
const CONNECT_MS = 2_000;
/** A container counts as started when it has run for this long. */
const SETTLE_MS = 1_000;
/** The number of starts that a container gets. It may exit because an undeclared dependency was not up yet. */
const MOST_STARTS = 3;
/** The number of ports that are checked for each container. A range can have thousands. */
const MOST_PORTS = 20;

export interface Waiting {
  docker: Docker;
  /** The time that a container gets for its ports. Its health check has its own limit. */
  timeoutMs: number;
  signal: AbortSignal | undefined;
}

function accepts(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: CONNECT_MS });
    const end = (isOpen: boolean) => (): void => (socket.destroy(), resolve(isOpen));
    socket.on('connect', end(true)).on('error', end(false)).on('timeout', end(false));
  });
}

/**
 * Resolves to whether a port accepts connections. The container's own port must too, because docker-proxy accepts them
 * even if nothing listens behind it.
 */
async function answers(container: Container, { port, hostAddress, hostPort }: Port): Promise<boolean> {
  const addresses = Object.values(endpointsOf(container)).map(
    (each) => each.IPAddress || each.GlobalIPv6Address,
  );
  const inside = await Promise.all(addresses.filter(Boolean).map((address) => accepts(address, port)));
  return inside.includes(true) && (hostPort === 0 || (await accepts(hostAddress, hostPort)));
}

/** Returns the published TCP ports of a container that accept a connection from this host. */
export async function answeringPorts(container: Container): Promise<Port[]> {
  const bindings = Object.entries(
    stateOf(container) === 'running' ? (container.HostConfig.PortBindings ?? {}) : {},
  );
  const ports = bindings
    .filter(([name]) => !/\/(udp|sctp)$/.test(name))
    .flatMap(([name, list]) =>
      (list ?? []).map(({ HostIp = '', HostPort = '' }) => ({
        port: Number.parseInt(name, 10),
        hostAddress: { '': '127.0.0.1', '0.0.0.0': '127.0.0.1', '::': '::1' }[HostIp] ?? HostIp,
        hostPort: Number(HostPort) || 0,
      })),
    )
    .slice(0, MOST_PORTS);
  const results = await Promise.all(ports.map((port) => answers(container, port)));
  return ports.filter((_port, at) => results[at]);
}

/** Resolves when a container's first health check has a result, or when it has stopped. */
export async function untilChecked(id: string, { docker, signal }: Waiting): Promise<void> {
  for (;;) {
    const container = await docker.inspect(id);
    if (
      !container?.State.Running ||
      container.State.Restarting ||
      container.State.Health?.Status !== 'starting'
    )
      return;
    await sleep(POLL_MS, undefined, { signal });
  }
}

/**
 * A way in which a container does not work as before. With `isFinal`, the move fails at once. With `isPending`, the
 * container's health check has no result yet, and the wait continues past the deadline.
 */
interface Problem {
  text: string;
  isFinal?: boolean;
  isPending?: boolean;
}

/** Returns how a running container works worse than before the move; undefined if it works as before. */
async function findProblem(member: Member, container: Container): Promise<Problem | undefined> {
  const { Restarting, StartedAt, Health } = container.State;
  if (Restarting) return { text: 'restarts again and again' };
  if (member.wasHealthy && Health?.Status === 'unhealthy') return { text: 'is unhealthy', isFinal: true };
  const isYoung = Math.abs(Date.now() - Date.parse(StartedAt)) < SETTLE_MS;
  // Each restart resets the health check. So only a container that has run for a while may extend the wait.
  if (member.wasHealthy && Health?.Status === 'starting')
    return { text: 'is not healthy yet', isPending: !isYoung };
  for (const port of member.ports)
    if (!(await answers(container, port)))
      return { text: `does not answer on port ${port.hostPort || port.port}` };
  // A container that has only just started may still crash. This is reported only if it is still so at the deadline.
  return isYoung ? { text: 'restarts again and again' } : undefined;
}

/**
 * Resolves when a container that was running works as before, or no longer exists. Calls `start` if it exits.
 * Otherwise rejects with what is wrong.
 */
export async function untilAsBefore(
  member: Member,
  { docker, timeoutMs, signal }: Waiting,
  start: () => Promise<void>,
): Promise<void> {
  const deadline = Date.now() + timeoutMs + SETTLE_MS;
  for (let starts = 1; ; await sleep(POLL_MS, undefined, { signal })) {
    const container = await docker.inspect(member.id);
    if (container === undefined) return;
    const { Running, ExitCode } = container.State;
    // A job may have finished in the meantime.
    if (!Running && ExitCode === 0 && !member.wasHealthy && member.ports.length === 0) return;
    if (!Running && starts++ >= MOST_STARTS) throw new Error(`exits with code ${ExitCode}`);
    if (Running) {
      const problem = await findProblem(member, container);
      if (problem === undefined) return;
      if (shouldGiveUp(problem, deadline)) throw new Error(problem.text);
    } else await sleep(SETTLE_MS, undefined, { signal }).then(start);
  }
}

function shouldGiveUp({ isFinal = false, isPending = false }: Problem, deadline: number): boolean {
  return isFinal || (!isPending && Date.now() > deadline);
}
