/** The firewall of a host with a real state folder, and its table in memory. */
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog, Supervisor } from '../../base/core/index.ts';
import type { TableContent } from '../../base/kernel/index.ts';
import { parseFirewallRule, type Rule } from '../../policy/index.ts';
import type { Entries } from '../block/index.ts';
import type { FirewallCounters } from './firewall-table.ts';
import { HostFirewall } from './host-firewall.ts';
import type { FirewallMode } from './saved-firewall.ts';
import type { PublishedSources } from './used-ports.ts';

export const MASQUERADE_PORTS = { first: 61_000, last: 61_999 };

export const NOTHING_PUBLISHED: PublishedSources = {
  datapath: { ports: { list: () => [] } },
  endpoints: { list: () => [] },
  services: { list: () => [] },
  extensions: { otherServices: [] },
  docker: { runningContainers: async () => [] },
  hasDocker: () => true,
};

/** Returns the rule of `weir firewall set`, by default for all hosts. */
export function ruleOf(list: string, host?: string): Rule {
  return parseFirewallRule(list, host).rule;
}

class MemoryTable {
  content: TableContent | undefined;
  guard = { isSupported: true, lacksHolder: false };
  isBroken = false;
  isClosed = false;
  isBehind = false;
  isRebuilding = false;
  /** The number of steps that recording the UDP clients still needs. */
  recallSteps = 0;
  refusesClients = false;

  get isRecalling(): boolean {
    return this.recallSteps > 0;
  }

  recallPart(): boolean {
    if (this.refusesClients) throw new Error('no memory');
    if (this.isRecalling) this.recallSteps--;
    return this.isRecalling;
  }

  resume(): void {}

  catchUp(): boolean {
    return false;
  }

  write(content: TableContent | undefined): void {
    if (this.isBroken) throw new Error('no module');
    this.content = content;
  }

  stage(): boolean {
    return false;
  }

  writePart(): boolean {
    return false;
  }

  exists(): boolean {
    if (this.isBroken) throw new Error('cannot read');
    return this.content !== undefined;
  }

  counters(): FirewallCounters {
    return { dropped: { packets: 2, bytes: 120 }, audited: { packets: 1, bytes: 60 } };
  }

  close(): void {
    this.isClosed = true;
  }
}

export class Host {
  readonly stateDir: string;
  readonly table = new MemoryTable();
  readonly supervisor = new Supervisor(silentLog);
  readonly sets = new Map<string, Entries>();
  clusterHosts: string[] = [];
  exits = ['eth0'];
  /** The mode that the programs have. */
  mode: FirewallMode | undefined;

  constructor(context: TestContext) {
    context.after(() => this.supervisor.stop());
    this.stateDir = temporaryFolder();
  }

  /** Returns a firewall that is still restoring. */
  open(name = 'one'): HostFirewall {
    const { stateDir, table, supervisor } = this;
    return new HostFirewall({
      ...{ stateDir, table, supervisor, log: silentLog, masqueradePorts: MASQUERADE_PORTS },
      host: { name, labels: [] },
      clusterHosts: () => this.clusterHosts,
      ownPorts: () => ({ cluster: [{ protocol: 6, first: 2482, last: 2482 }], world: [] }),
      sets: (set) => this.sets.get(set),
      listeningPorts: () => [],
      exits: () => this.exits,
      applyMode: (mode) => void (this.mode = mode),
    });
  }

  /** Starts a firewall as the agent does, with the rules of its store. */
  async start(rules: Rule[] = [], name = 'one'): Promise<HostFirewall> {
    const firewall = this.open(name);
    firewall.apply(rules, () => {});
    await firewall.commit();
    return firewall;
  }
}
