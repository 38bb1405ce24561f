/**
 * The main file of weir's Kafka proxy: the process that sits between containers and Kafka brokers, and enforces rules
 * such as "may only produce to the topic `orders`". proxy.ts handles the connections.
 *
 * The agent starts this process (engine.ts). It reads its rules from a file, and again for each line that the agent
 * sends on the control socket. It reports requests on the same socket, and keeps enforcing the rules while no agent
 * runs.
 */
import { readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { describeError } from '../../../base/core/index.ts';
import type { Slot } from '../engine.ts';
import { controlSocket, type FromProxy, RULES_FILE } from './control.ts';
import { KafkaProxy } from './proxy.ts';
import { Reporter } from './reporter.ts';

const reporter = new Reporter();
const proxy = new KafkaProxy((record) => reporter.add(record));
const socketPath = controlSocket(process.pid);
let isStopping = false;

function load(): void {
  if (!isStopping) proxy.apply(JSON.parse(readFileSync(RULES_FILE, 'utf8')) as Slot[]);
}

function reload(): FromProxy {
  reporter.flush();
  try {
    load();
    return { reloaded: true };
  } catch (error) {
    return { reloaded: true, error: describeError(error) };
  }
}

async function stop(): Promise<void> {
  isStopping = true;
  await proxy.stop();
  reporter.flush();
  rmSync(socketPath, { force: true });
  process.exit(0);
}

process.on('SIGTERM', () => void stop());
load();
rmSync(socketPath, { force: true });
createServer((agent) => {
  reporter.attach(agent);
  createInterface({ input: agent })
    .on('line', () => agent.write(`${JSON.stringify(reload())}\n`))
    .on('error', () => agent.destroy());
  agent.on('error', () => agent.destroy());
}).listen(socketPath);
