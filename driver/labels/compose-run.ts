/** The containers of `docker compose run`. They have all labels of their service, but often run another command. */
import type { Labels } from '../../network/endpoint/index.ts';
import type { ImageFiles } from './own-labels.ts';

const SERVICE = 'com.docker.compose.service';
const ONE_OFF = 'com.docker.compose.oneoff';

/** Whether it is one that gets no clients of its service. On a bridge, it gets them only with `--use-aliases`. */
export function isOneOff(id: string, labels: Labels, files: Pick<ImageFiles, 'namesOf'>): boolean {
  const { [SERVICE]: service = '', [ONE_OFF]: oneOff } = labels;
  return oneOff === 'True' && ![...files.namesOf(id).values()].some((names) => names.includes(service));
}
