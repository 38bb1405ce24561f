/**
 * Classifies the failures of etcd's client library, and converts them to weir's errors. The store of a cluster
 * (etcd-store.ts) decides by the class whether it may repeat a request: a read if etcd gave no answer, but a write only
 * if it has certainly had no effect.
 */
import { GRPCDeadlineExceededError, GRPCUnavailableError, isRecoverableError } from 'etcd3';
import { describeError, HostError, UserError } from '../../core/index.ts';

/**
 * Returns whether a learner (a new member that does not vote yet) has refused a request that another member would
 * answer. The code is UNAVAILABLE up to etcd 3.5, and FAILED_PRECONDITION since 3.6.
 */
export function isFromLearner(error: unknown): boolean {
  return describeError(error).includes('rpc not supported for learner');
}

/**
 * Returns whether a request has certainly had no effect, because it was not sent or has reached only a learner. A write
 * may be repeated only in that case.
 */
export function isUnsent(error: unknown): boolean {
  const { message } = error as Error;
  return (
    isFromLearner(error) ||
    (error instanceof GRPCUnavailableError && message.includes('No connection established')) ||
    (error instanceof GRPCDeadlineExceededError && /Waiting for (LB pick|name resolution)$/i.test(message))
  );
}

/**
 * For a request that has timed out on a new connection, returns the ms that the connection took to open. gRPC has this
 * time only in its message: "Deadline exceeded after 3.000s,LB pick: 2.580s,remote_addr=…".
 */
export function connectMsOf(error: unknown): number | undefined {
  const seconds = error instanceof GRPCDeadlineExceededError && /LB pick: ([\d.]+)s/.exec(error.message)?.[1];
  return seconds ? 1000 * Number(seconds) : undefined;
}

/** Whether etcd, or gRPC at either end, has refused a message for its size. */
export function isTooLarge(error: unknown): boolean {
  return /too large|larger than max|size larger than/.test(describeError(error));
}

function isFull(error: unknown): boolean {
  return describeError(error).includes('database space exceeded');
}

/**
 * Returns whether etcd gave no answer. The client library also counts "too large" and "full" as recoverable, but these
 * are answers.
 */
export function isUnanswered(error: unknown): boolean {
  if (isFromLearner(error)) return true;
  return isRecoverableError(error as Error) && !isTooLarge(error) && !isFull(error);
}

/**
 * Returns UserError ENTRY_TOO_LARGE, or HostError STORE_WRITE or STORE_UNREACHABLE.
 * @error ENTRY_TOO_LARGE A cluster keeps its policy in etcd, and the new policy is larger than etcd accepts, 1.5 MB by
 * default. Nothing was changed. Make the policy smaller, or run your own etcd with a larger `--max-request-bytes`.
 * @error STORE_UNREACHABLE etcd, the database that the hosts of a cluster share, does not answer. The current policy
 * stays in force, but cannot be changed. Check with `weir cluster status` that a majority of etcd's members runs, and
 * see [Operate a cluster](../guides/operate-cluster.md).
 */
export function storeError(what: string, urls: readonly string[], error: unknown): Error {
  const cause = new Error(describeError(error));
  if (isTooLarge(error))
    return new UserError('ENTRY_TOO_LARGE', `${what} in etcd`, {
      cause,
      hint: 'etcd accepts 1.5 MB: make it smaller, or start your own etcd with a larger --max-request-bytes',
    });
  if (isFull(error))
    return new HostError('STORE_WRITE', `${what} in etcd`, {
      cause,
      hint: 'the database of etcd is full; `weir status` has the remedy',
      retryable: true,
    });
  return new HostError('STORE_UNREACHABLE', `${what} in etcd at ${urls.join()}`, {
    cause,
    hint: /certificate (has expired|is not yet valid)/.test(cause.message)
      ? "correct the clock of this host if it is wrong; otherwise renew etcd's certificate, which weir's agent does for its own member"
      : 'check that a majority of its members runs and is reachable; running containers are not affected',
    retryable: true,
  });
}
