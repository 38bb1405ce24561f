/** A host whose process, weir container and bridge container answer clients with many addresses. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { NODE_LABEL, OUTSIDE } from '../../features/trace/firewall/model.test-support.ts';
import { callApi } from './api.ts';
import { start } from './containers.ts';
import { HOST, sh, StackLab, WORLD } from './host-stack-lab.ts';
import type { Knock } from './knock.ts';

const KNOCK = fileURLToPath(new URL('knock.js', import.meta.url));
/** The ports of the host's own processes, and those that `StackLab` publishes. All have TCP and UDP. */
export const SERVED = { process: [7, 22], published: [8100, 8200] };

export const hostAddressFor = (client: string): string => HOST[client.includes(':') ? 6 : 4];

export class EdgeLab extends StackLab {
  #prepared: Promise<void> | undefined;

  /** Starts the agent anew, without rules. The container `client` has the label role=a. */
  async begin(routing: 'kernel' | 'direct'): Promise<void> {
    await (this.#prepared ??= this.#prepare());
    await this.restart('--node-labels', NODE_LABEL, '--host-routing', routing);
    await this.lab.host.weir('policy', 'delete', '--all');
    await this.lab.host.weir('firewall', 'mode', 'enforce');
  }

  async #prepare(): Promise<void> {
    const { host } = this.lab;
    const further = OUTSIDE.filter((address) => address !== WORLD[4] && address !== WORLD[6]);
    await sh(this.router, ...further.map((address) => `ip address add ${address} dev lo`));
    for (const port of SERVED.process) host.machine.background([this.probe, 'mirror', String(port)]);
    await start(host, 'client', { network: 'box', labels: ['role=a'], command: ['sleep', 'inf'] });
  }

  /** Returns the path of a file with the rules. */
  fileOf(rules: readonly object[]): string {
    const file = join(this.lab.host.machine.folder, 'rules.json');
    writeFileSync(file, JSON.stringify(rules));
    return file;
  }

  async replaceRules(rules: readonly object[]): Promise<void> {
    await this.lab.host.weir('policy', 'import', '--replace-all', this.fileOf(rules));
  }

  /** Returns whether each was answered. Without `container`, the router sends them. */
  async knock(knocks: readonly Knock[], container?: string): Promise<boolean[]> {
    const { host } = this.lab;
    const command = [process.execPath, KNOCK, JSON.stringify(knocks)];
    const pid = container && (await host.docker('inspect', '-f', '{{.State.Pid}}', container));
    const said = await (pid
      ? host.run(['nsenter', '-t', pid, '--net', ...command])
      : this.router.run(command));
    return JSON.parse(said) as boolean[];
  }

  trace(source: api.TraceParty, { to, protocol, port }: Knock): Promise<api.TraceResult> {
    return callApi(this.lab.host, '/v1/policy/trace', {
      source,
      destination: { address: to },
      dports: [{ protocol, port }],
    });
  }
}
