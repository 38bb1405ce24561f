/** /v1/block: the block lists of this host. */
import type { Express, Request } from 'express';
import type { api } from '../../base/core/index.ts';
import type { BlockLists } from '../../features/block/index.ts';
import { badRequest } from './error.ts';
import { arrayAt, flag, integer, jsonOf, objectAt, policyBody, queryOf, single, textAt } from './request.ts';
import { pathOf, plain, respond } from './respond.ts';

export type BlockCalls = Pick<BlockLists, 'add' | 'delete' | 'import' | 'lists' | 'entries' | 'check'>;

const MAX_SECONDS = 3_650 * 86_400;
/** @limit block lists | entries in one `weir block add` or `delete` | The command is refused. */
const MAX_ARGUMENTS = 4_096;

export function blockRoutes(app: Express, block: BlockCalls): void {
  app.get(
    '/v1/block/lists',
    plain(() => block.lists()),
  );
  app.get(
    '/v1/block/lists/:id',
    respond((request) => {
      queryOf(request, []);
      return block.entries(pathOf(request));
    }),
  );
  app.put(
    '/v1/block/lists/:id',
    respond((request) => importList(block, request)),
  );
  app.patch(
    '/v1/block/lists/:id',
    policyBody,
    respond((request) => changeList(block, request)),
  );
  app.delete(
    '/v1/block/lists/:id',
    respond((request) => {
      queryOf(request, []);
      return block.delete(pathOf(request), 'all');
    }),
  );
  app.get(
    '/v1/block/check',
    respond((request) =>
      block.check(textAt(single(queryOf(request, ['address']), 'address'), 'address', 64)),
    ),
  );
}

function optionsOf(query: Map<string, string[]>): { seconds: number | undefined; force: boolean } {
  const seconds = single(query, 'seconds');
  return {
    seconds: seconds === undefined ? undefined : integer(seconds, 'number of seconds', [1, MAX_SECONDS]),
    force: flag(query, 'force'),
  };
}

function changeList(block: BlockCalls, request: Request): Promise<api.BlockChange> {
  const options = optionsOf(queryOf(request, ['seconds', 'force']));
  const [field, ...others] = Object.entries(objectAt(jsonOf(request).value, '$', ['add', 'delete']));
  if (field === undefined || others.length > 0) throw badRequest('$ must have either add or delete');
  const [name, value] = field;
  const texts = arrayAt(value, `$.${name}`, MAX_ARGUMENTS).map((item, i) =>
    textAt(item, `$.${name}[${i}]`, 256),
  );
  return name === 'add' ? block.add(pathOf(request), texts, options) : block.delete(pathOf(request), texts);
}

async function importList(block: BlockCalls, request: Request): Promise<api.BlockChange> {
  try {
    const query = queryOf(request, ['seconds', 'force', 'allowEmpty', 'name']);
    const source = {
      name: single(query, 'name') ?? 'the body',
      chunks: request.iterator({ destroyOnReturn: false }),
    };
    return await block.import(pathOf(request), source, {
      ...optionsOf(query),
      allowEmpty: flag(query, 'allowEmpty'),
    });
  } finally {
    // a client that is still sending would lose the response
    if (!request.readableEnded && !request.destroyed)
      await new Promise((resolve) => request.once('end', resolve).once('close', resolve).resume());
  }
}
