/**
 * Adapts timeouts to the distance between hosts. A fixed timeout either finds a failure on a LAN late, or never lets
 * an answer from another continent arrive. So each timeout is chosen for a LAN, and grows with the measured round trip:
 * one second stays one second at 0.2 ms, and becomes 5.8 s at 600 ms.
 */

/** A request on a new TLS connection takes four round trips. The others let TCP repeat lost packets. */
const ROUND_TRIPS = 8;
/** A longer measurement comes from a stall, not from distance. */
const MAX_ROUND_TRIP_MS = 1_500;

/** Returns the timeout for a host with this round trip, in whole ms. `lanMs` is the timeout for a nearby host. */
export function distantTimeout(lanMs: number, roundTripMs = 0): number {
  return Math.round(lanMs + ROUND_TRIPS * Math.min(roundTripMs, MAX_ROUND_TRIP_MS));
}
