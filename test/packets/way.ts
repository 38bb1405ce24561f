/** The ways between containers and the world: through the host's stack, which is the default, or `host-routing: direct`. */
import { ConfigFlag } from '../../bpf/index.ts';
import { CASTS } from '../support/cast.ts';
import { needsLinux } from '../support/needs.ts';

export const WAYS = ['stack', 'direct'] as const;
export type Way = (typeof WAYS)[number];

export const CASTS_ON_WAYS = CASTS.flatMap((cast) => WAYS.map((way) => [cast, way] as const));

/** As the agent sets them in network/datapath/stack/host-routing.ts. */
export const WAY_FLAGS = { stack: ConfigFlag.CONFIG_HOST_STACK | ConfigFlag.CONFIG_HANDED_OVER, direct: 0 };

/** Options of a test with packets that the host forwards. */
export const FORWARDING = needsLinux('5.15', 'ingress_ifindex of a test run');

/** Options of a test with packets that have `Metadata`. */
export const METADATA = needsLinux('6.0', 'the source address of a tunnel key');

/** Returns the title of a test on a way. */
export function titleOn(way: Way, title: string): string {
  return way === 'direct' ? `${title} (direct way)` : title;
}

/** Returns the options of a test with packets from the world. */
export function needsOn(way: Way): typeof FORWARDING {
  return way === 'stack' ? FORWARDING : {};
}
