/** Keeps the labels and variables of an image from changing a sandbox. `docker commit` leaves those of the last one there. */
import { type api, countsFromImage } from '../../base/core/index.ts';
import type { DockerImage } from '../../driver/index.ts';
import { INSPECT_KEY } from '../../policy/index.ts';

const JAVA = 'JAVA_TOOL_OPTIONS';

export function adaptedTo(image: DockerImage, plan: api.SandboxPlan): api.SandboxPlan {
  // A label that equals the image's counts as that one, which allows nothing. With a comma, it is another text.
  const labels = Object.entries(plan.labels).map(([key, value]): [string, string] => [
    key,
    image.labels[key] === value && !countsFromImage(key, value) ? `${value},` : value,
  ]);
  const isInspected = countsFromImage(INSPECT_KEY, image.labels[INSPECT_KEY] ?? '');
  const warnings =
    isInspected && !(INSPECT_KEY in plan.labels)
      ? [`--no-inspect all has no effect, because the image has the label ${INSPECT_KEY}: list the names`]
      : [];
  return {
    ...plan,
    labels: Object.fromEntries(labels),
    variables: { ...plan.variables, [JAVA]: javaOptions(image, plan.variables[JAVA] ?? '') },
    warnings: [...plan.warnings, ...warnings],
  };
}

function javaOptions({ environment }: DockerImage, own: string): string {
  const ofImage = environment.find((entry) => entry.startsWith(`${JAVA}=`))?.slice(JAVA.length + 1) ?? '';
  return `${ofImage.replace(own, '').trim()} ${own}`.trim();
}
