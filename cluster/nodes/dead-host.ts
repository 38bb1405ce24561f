/**
 * Decides when a request to another host may end before its timeout. The timeout is long, because a handler may be
 * slow. But a host that is switched off would then delay each command for all that time.
 *
 * A request ends early only if two sources agree: the health probes show an outage, and the request's own connection
 * makes no progress. The probes alone are not enough, because they notice a host's return late, and fail if only the
 * tunnel is blocked. For example, a host that has just returned still counts as `down`, but it accepts the connection
 * within a round trip, so its answer is awaited.
 */

/**
 * What the probes show of a host that may not answer. It is `suspect` when it has missed a few, and `down` when it has
 * missed so many that it counts as failed. It is `frozen` if its kernel answers them, but its agent sends none.
 */
export type Outage = 'suspect' | 'down' | 'frozen';

/** How far a connection is: `accepted` by the other host's kernel, or `secured` by a TLS handshake with its agent. */
export type Stage = 'connecting' | 'accepted' | 'secured';

/** The interval of the checks. They are counted instead of time, because this process may be stalled. */
export const CHECK_MS = 100;
/** The time that a nearby host gets for each stage, whatever the probes show. */
const STAGE_MS = 400;
/** A distant host also gets twice the round trips that the stage takes. */
const ROUND_TRIPS = { connecting: 2, accepted: 4 };

/** Follows one request. */
export class DeadHostCheck {
  readonly #roundTripMs: number;
  #stage: Stage = 'connecting';
  #stageMs = 0;
  /** Whether the probes have shown the host as running since it accepted the connection. An earlier outage is over. */
  #wasUp = false;

  constructor(roundTripMs: number) {
    this.#roundTripMs = roundTripMs;
  }

  reach(stage: Stage): void {
    [this.#stage, this.#stageMs] = [stage, 0];
  }

  /** Returns whether no answer will come. Call it every `CHECK_MS`. */
  isDead(outage: Outage | undefined): boolean {
    const stage = this.#stage;
    this.#stageMs += CHECK_MS;
    if (stage !== 'connecting' && outage !== 'down') this.#wasUp = true;
    if (this.#wasUp && outage === 'down') return true;
    // After the handshake, an agent that seems frozen may be busy with this request.
    if (stage === 'secured' || this.#stageMs < STAGE_MS + ROUND_TRIPS[stage] * this.#roundTripMs)
      return false;
    return stage === 'connecting' ? outage === 'suspect' || outage === 'down' : outage === 'frozen';
  }
}
