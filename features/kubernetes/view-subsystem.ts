/**
 * Decides at the agent's start whether this host uses Kubernetes. It does if `weir kubernetes install` has stored its
 * settings here. This file then loads the feature's code (index.ts), opens the "view", a local cache of the API
 * server's objects, and gives both to the agent's other parts as `kubernetes`. On other hosts, `kubernetes` is
 * undefined, and that code is not loaded.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { HostError, type Subsystem } from '../../base/core/index.ts';
import { defineSubsystem, storeSubsystem } from '../../base/feature/index.ts';
import type { NetworkConfig } from '../../network/settings.ts';
import type * as Code from './index.ts';
import { COMMAND_REMEDIES } from './remedies.ts';

export interface KubernetesSettings {
  /** Path of the file with the server and the credentials. */
  kubeconfig: string;
  /** The name of this node; missing on a host that only serves Services. */
  nodeName?: string;
  /** Where the CNI configuration was installed. */
  confDir?: string;
}

export interface Kubernetes {
  view: Code.View;
  /** The exports of index.ts, which other subsystems must not import directly. */
  code: typeof Code;
  nodeName: string | undefined;
  confDir: string | undefined;
}

export function kubernetesFolder({ stateDir }: Pick<NetworkConfig, 'stateDir'>): string {
  return join(stateDir, 'kubernetes');
}

export const kubernetesSubsystem = defineSubsystem({
  name: 'Kubernetes',
  needs: [storeSubsystem],
  open: async ({ config, log, supervisor }): Promise<Subsystem & { kubernetes: Kubernetes | undefined }> => {
    const folder = kubernetesFolder(config);
    const settings = readSettings(join(folder, 'settings.json'));
    if (settings === undefined) return { kubernetes: undefined };
    const { kubeconfig, nodeName, confDir } = settings;
    const code = await import('./index.ts');
    const view = new code.View({ folder, kubeconfig, nodeName, supervisor, log: log.child('kubernetes') });
    return {
      kubernetes: { view, code, nodeName, confDir },
      status: { kubernetes: () => view.status() },
      serve: () => view.start(),
      close: () => view.stop(),
    };
  },
});

/** Reads the settings. Throws if the file is damaged: an agent that ignored it would remove the policy of running pods. */
function readSettings(path: string): KubernetesSettings | undefined {
  if (!existsSync(path)) return undefined;
  try {
    const settings = JSON.parse(readFileSync(path, 'utf8')) as KubernetesSettings;
    if (typeof settings.kubeconfig !== 'string') throw new Error('it names no kubeconfig');
    return settings;
  } catch (cause) {
    throw new HostError('KUBECONFIG_INVALID', `cannot read ${path}`, {
      cause,
      hint: `remove it, and ${COMMAND_REMEDIES.installAgain}`,
    });
  }
}
