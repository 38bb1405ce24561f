/** Answers the questions of the resolver (resolver/protocol.ts). */
import type { Listeners } from '../../../base/core/index.ts';
import type { Endpoint, Owner, RequestRedirect } from '../../../network/datapath/index.ts';
import { RuleIndex } from '../../../policy/index.ts';
import type { LearnedNames } from '../learned/learned-names.ts';
import type { NamesOptions } from '../options.ts';
import type { Replicas } from '../replicas.ts';
import type { Question, Questions } from '../resolver/protocol.ts';
import type { ProxiedNames } from '../rules/proxied-names.ts';
import type { Publisher } from './publisher.ts';

interface Parts extends Pick<NamesOptions, 'datapath'> {
  publisher: Pick<Publisher, 'refresh'>;
  /** Called when the resolver may lack the name of a container. */
  onUnknownName: Listeners;
  readLog: () => void;
  learnedNames: Pick<LearnedNames, 'onAnswer'>;
  redirect: Pick<RequestRedirect, 'loading'>;
  replicas: Pick<Replicas, 'of' | 'nameAt'>;
  proxiedNames: ProxiedNames | undefined;
}

export async function reply(parts: Parts, question: Question): Promise<Questions[keyof Questions]['reply']> {
  const { datapath, learnedNames, replicas } = parts;
  if (question.topic === 'prepare') {
    parts.readLog();
    // The log can have brought new rules for the proxy, which decide whether it needs these names.
    await parts.redirect.loading;
    await Promise.all(
      question.names.flatMap((name) => learnedNames.onAnswer.emit(name)).filter((each) => each !== undefined),
    );
    return null;
  }
  const endpoint = datapath.endpoints.withAddress(question.client);
  if (endpoint?.owner === undefined) return question.topic === 'remote' ? {} : null;
  if (question.topic === 'refresh') {
    parts.publisher.refresh([endpoint], question.path);
    parts.onUnknownName.emit();
    return null;
  }
  if (question.topic === 'remote') {
    const owner = ownerOnWeir(parts, endpoint) ?? endpoint.owner;
    return { replicas: replicas.of(owner, question.name), container: replicas.nameAt(owner, question.name) };
  }
  const { identity: id, labels } = endpoint.owner;
  const rules = RuleIndex.of(datapath.enforcement.compiled.rules).selecting({ id, labels });
  return (await parts.proxiedNames?.addressesOf(question.name, { ...question, rules })) ?? null;
}

/** Returns the owner of a container's endpoint on a weir network, which decides which of weir's names it resolves. */
function ownerOnWeir({ datapath }: Parts, { isBridged, owner }: Endpoint): Owner | undefined {
  if (!isBridged) return owner;
  return datapath.endpoints
    .list()
    .find((each) => !each.isBridged && each.owner?.containerId === owner?.containerId)?.owner;
}
