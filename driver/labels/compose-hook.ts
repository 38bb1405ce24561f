/**
 * The containers that Compose 5.3 and later runs for `pre_start`. A hook has the variables, volumes and networks of its
 * service, but not its labels. Compose creates the service's containers first, and gives the hook the volumes of one of
 * them. Only 5.5.1 and later marks a hook with a label.
 */
import { type LabelKey, UserError } from '../../base/core/index.ts';
import type { CountedLabels } from '../../network/endpoint/index.ts';
import type { ImageFiles, LabelledContainer } from './own-labels.ts';

const PROJECT = 'com.docker.compose.project';
const SERVICE = 'com.docker.compose.service';
const HOOK = 'com.docker.compose.hook';
/** The containers of a service have it, and hooks do not. */
const CONFIG_HASH = 'com.docker.compose.config-hash';
/** With these, a hook would take connections that are meant for its service. */
const OF_SERVERS: readonly string[] = ['weir.service', 'weir.publish', 'weir.sources'] satisfies LabelKey[];

/**
 * Returns the container of a hook's service; undefined for other containers. `own` has the keys of the labels that are not
 * the image's. Throws UserError LABELS_UNKNOWN for a hook without such a container.
 */
export function serviceOfHook(
  { id, labels }: LabelledContainer,
  own: readonly string[],
  files: Pick<ImageFiles, 'namesOf' | 'volumeSourcesOf'>,
): LabelledContainer | undefined {
  const { [PROJECT]: project, [SERVICE]: service } = labels;
  if (project === undefined || service === undefined) return undefined;
  const [sources, isMarked] = [files.volumeSourcesOf(id), own.includes(HOOK)];
  // an image can have the labels of any service, but cannot set an alias
  const hasAlias = (): boolean => [...files.namesOf(id).values()].some((names) => names.includes(service));
  if (!isMarked && (sources.length === 0 || !hasAlias())) return undefined;
  const found = sources.find((each) => each?.labels[PROJECT] === project && each.labels[SERVICE] === service);
  const isOrphan = isMarked || (sources.includes(undefined) && labels[CONFIG_HASH] === undefined);
  if (found !== undefined || !isOrphan) return found;
  throw new UserError(
    'LABELS_UNKNOWN',
    `this hook of the Compose service ${service} needs the rules of the service's container, which is not found`,
    { hint: 'run it with `docker compose up`' },
  );
}

/** Returns the labels of a hook. The rules of its image restrict it, unless those of the service's image do. */
export function hookLabels(hook: CountedLabels, service: CountedLabels, hookOf: string): CountedLabels {
  const all = Object.entries({ ...hook.labels, ...service.labels });
  const imageRules = { ...hook.imageRules, ...service.imageRules };
  return {
    labels: Object.fromEntries(all.filter(([key]) => !OF_SERVERS.includes(key))),
    ...(Object.keys(imageRules).length > 0 && { imageRules }),
    hookOf,
  };
}
