/**
 * The entry point of the resolver: the process that answers the DNS queries of containers for weir. It keeps answering
 * while the agent is stopped, frozen or busy. resolver-process.ts starts it, and protocol.ts has what the two exchange.
 *
 * It parses packets of containers and of outside servers, so it has a user of its own, and only the maps that it needs.
 */
import { BpfMap, confine } from '../../../base/kernel/index.ts';
import { openResolverMaps, RESOLVER_MAPS } from '../../../bpf/index.ts';
import { ControlServer } from './control-server.ts';
import { LogWriter } from './log-writer.ts';
import { INHERITED, LIFT_SIGNAL } from './protocol.ts';
import { AgentQuestions } from './questions.ts';
import { Servers } from './servers.ts';

const maps = openResolverMaps((name) => new BpfMap(INHERITED.firstMap + RESOLVER_MAPS.indexOf(name)));
const ownSockets = new BpfMap(INHERITED.ownSockets);
const questions = new AgentQuestions();
const writer: LogWriter = new LogWriter('.', () => control.noteLogged());
const control = new ControlServer(questions, writer);
confine();
const servers = new Servers({ maps, ownSockets, writer, ask: questions.ask.bind(questions) });
control.listen(servers);
process.on(LIFT_SIGNAL, () => {
  for (const [kind, key] of servers.list()) if (kind === 'domains') servers.delete(kind, key);
});
// The handler runs between two batches of queries, so each address that was allowed is in the log.
process.on('SIGTERM', () => process.exit());
