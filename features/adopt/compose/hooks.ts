/**
 * Reads a service's `post_start` and `pre_stop`: commands that Compose runs in a container when it starts or stops it.
 * Docker does not know them, so `weir adopt` has to run them itself when it restarts the container.
 */
import { isObject } from '../../../base/core/index.ts';
import { type Container, type Exec, CONFIG_HASH, PROJECT, SERVICE } from '../docker.ts';
import { valueAt } from './marked-lines.ts';
import type { ComposeConfig } from './program.ts';

export type Hooks = Record<'post_start' | 'pre_stop', Exec[]>;

/** `docker compose config` doubles each dollar sign, so that its output is a Compose file again. */
const unescaped = (value: unknown): string => String(value ?? '').replaceAll('$$', () => '$');
const itemsOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);

function toExec(hook: unknown): Exec {
  const environment = valueAt(hook, ['environment']);
  return {
    Cmd: itemsOf(valueAt(hook, ['command'])).map(unescaped),
    User: unescaped(valueAt(hook, ['user'])),
    Privileged: valueAt(hook, ['privileged']) === true,
    WorkingDir: unescaped(valueAt(hook, ['working_dir'])),
    Env: Object.entries(isObject(environment) ? environment : {}).map(([key, value]) =>
      value === null ? key : `${key}=${unescaped(value)}`,
    ),
  };
}

/** Returns the hooks that the files have now for a container; none if `configs` lacks its project. */
function hooksInFiles({ Config: { Labels } }: Container, configs: readonly ComposeConfig[]): Hooks {
  // Without Compose's hash, the container has only inherited the names of project and service from its image.
  const { content } = configs.find(({ name }) => name === Labels?.[PROJECT] && CONFIG_HASH in Labels) ?? {};
  const read = (kind: keyof Hooks): Exec[] =>
    itemsOf(valueAt(content, ['services', Labels?.[SERVICE] ?? '', kind])).map(toExec);
  return { post_start: read('post_start'), pre_stop: read('pre_stop') };
}

/**
 * Whether a container's service has hooks, but was deployed with other files or variables. These hooks must not run:
 * without its variable, which sudo drops, `rm -r /data/${CACHE}` would empty a volume.
 */
export function hasUnsureHooks(container: Container, configs: readonly ComposeConfig[]): boolean {
  const { [PROJECT]: project, [CONFIG_HASH]: hash = '' } = container.Config.Labels ?? {};
  const isAsDeployed = configs.some(({ name, hashes }) => name === project && hashes?.includes(hash));
  return !isAsDeployed && Object.values(hooksInFiles(container, configs)).flat().length > 0;
}

/** Returns the hooks that a move runs in a container. */
export function hooksOf(container: Container, configs: readonly ComposeConfig[]): Hooks {
  return hooksInFiles(container, hasUnsureHooks(container, configs) ? [] : configs);
}
