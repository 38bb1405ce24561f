/** Enlarges BPF maps that are too small for the stored state, so that a wrong size does not stop the agent. */
import { SIZABLE } from '../bpf/index.ts';
import { PolicyTooLargeError } from '../network/datapath/index.ts';
import { MapFullError } from '../base/kernel/index.ts';
import type { Environment } from './subsystem.ts';

/** Space for new entries, as a multiple of the required size. */
const RESERVE = 2;

/** Returns the configuration for another start if this one failed because a map was too small, else undefined. */
export function enlargeMap(
  { config, log, enlargedMaps = [] }: Environment,
  error: unknown,
): Pick<Environment, 'config' | 'enlargedMaps'> | undefined {
  const [map, required] = requiredSize(error);
  const name = SIZABLE.find((each) => map === `weir_${each}`);
  if (name === undefined) return undefined;
  const size = 2 ** Math.ceil(Math.log2(required * RESERVE));
  log.warn(
    `map ${name} is too small for the stored state and is enlarged, set --bpf-map-size ${name}=${size}`,
  );
  return {
    config: { ...config, bpfMapSize: { ...config.bpfMapSize, [`weir_${name}`]: size } },
    enlargedMaps: [...enlargedMaps, name],
  };
}

/** Returns the name of a map that was too small, and a larger size. The next start may need an even larger one. */
function requiredSize(error: unknown): [map: string, size: number] {
  if (error instanceof PolicyTooLargeError) return ['weir_policy', error.mapSize];
  return error instanceof MapFullError ? [error.map, error.size + 1] : ['', 0];
}
