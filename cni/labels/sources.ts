/** Finds the labels of the container of a CNI call. No runtime sends them, and no container starts without them. */
import { UserError } from '../../base/index.ts';
import type { Workload } from '../attachments/contract.ts';
import type { CniRequest } from '../protocol/cni-request.ts';
import { workloadOfArgs, workloadOfNomad } from './args.ts';

const CNITOOL = /^cnitool-[0-9a-f]{20}$/;

/** Rejects with UserError. */
export async function findWorkload(request: CniRequest): Promise<Workload> {
  const { args, config, containerId } = request;
  const source = config.get('labelSource');
  if (!['', 'runtime', 'args'].includes(source.text())) throw source.invalid('"runtime" or "args"');
  if (args.has('NOMAD_ALLOC_ID')) return workloadOfNomad(request);
  if (source.text() === 'args' || CNITOOL.test(containerId)) return workloadOfArgs(request);
  throw new UserError('LABELS_UNKNOWN', `cannot find the labels of container ${containerId}`, {
    hint: 'if they are in CNI_ARGS, add "labelSource": "args" to the configuration',
  });
}
