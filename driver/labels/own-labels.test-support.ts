import { silentLog } from '../../base/core/index.ts';
import { FakeRecords } from '../../network/endpoint/host.test-support.ts';
import { OwnLabels, type OwnLabelsOptions } from './own-labels.ts';

/** By default, it has an empty store and no files. */
export function ownLabels(change: Partial<OwnLabelsOptions> = {}): OwnLabels {
  const files = {
    seriesOf: () => undefined,
    imageLabelsOf: () => Promise.resolve(undefined),
    namesOf: () => new Map(),
    volumeSourcesOf: () => [],
  };
  return new OwnLabels({ records: new FakeRecords(), files, mode: 'count', log: silentLog, ...change });
}
