/**
 * The types and the protobuf schema for the calls that client.ts makes to containerd, mainly to read the labels of
 * containers and images. They have only the fields that weir uses, whose numbers are the same in containerd 1 and 2.
 */
import type { fromJSON } from '@grpc/proto-loader';
import type { Labels } from '../../../network/endpoint/index.ts';

export interface Timestamp {
  seconds: number;
  nanos: number;
}

export interface ContainerMessage {
  id: string;
  labels: Labels;
  /** The name of its image; empty if it has none. */
  image: string;
  createdAt: Timestamp;
  extensions: Partial<Record<string, { typeUrl: string; value: Buffer }>>;
}

export interface ImageMessage {
  target: { digest: string };
  updatedAt: Timestamp;
}

/** A call of Kubernetes' CRI, which containerd serves on the same socket. */
export const CRI_STATUS = 'runtime.v1.RuntimeService/Status';

export interface Calls {
  'containers.v1.Containers/Get': { request: { name: string }; answer: { container: ContainerMessage } };
  'containers.v1.Containers/List': {
    request: { filters: string[] };
    answer: { containers: ContainerMessage[] };
  };
  'containers.v1.Containers/Update': {
    request: { container: Partial<ContainerMessage>; mask: { paths: string[] } };
    answer: object;
  };
  'images.v1.Images/Get': { request: { name: string }; answer: { image: ImageMessage } };
  'content.v1.Content/Read': { request: { digest: string; size: number }; answer: { data: Buffer } };
  [CRI_STATUS]: { request: { verbose: boolean }; answer: { info: Record<string, string> } };
}

/** Calls resolve to undefined if the object does not exist, and reject on any other failure. */
export interface Containerd {
  container(namespace: string, id: string): Promise<ContainerMessage | undefined>;
  /** Returns the containers that match a filter of containerd. */
  list(namespace: string, filter: string): Promise<ContainerMessage[]>;
  /** Stores a value with a container, until that is deleted. */
  extend(namespace: string, id: string, name: string, value: Buffer): Promise<void>;
  image(namespace: string, name: string): Promise<ImageMessage | undefined>;
  /** Returns up to `size` bytes of a blob. */
  content(namespace: string, digest: string, size: number): Promise<Buffer | undefined>;
}

const field = (id: number, type = 'string'): { id: number; type: string } => ({ id, type });
const map = (id: number, type: string): { id: number; type: string; keyType: string } => ({
  id,
  type,
  keyType: 'string',
});

const method = (
  requestType: string,
  responseType: string,
): { requestType: string; responseType: string; comment: string } => ({
  requestType,
  responseType,
  comment: '',
});

/**
 * The protobuf schema, in the JSON form of protobuf.js. Only field numbers are sent, so the names may differ from
 * containerd's.
 */
export const DEFINITION: Parameters<typeof fromJSON>[0] = {
  nested: {
    Api: {
      methods: {
        'containers.v1.Containers/Get': method('Name', 'ContainerAnswer'),
        'containers.v1.Containers/List': method('Filters', 'ContainerList'),
        'containers.v1.Containers/Update': method('ContainerUpdate', 'ContainerAnswer'),
        'events.v1.Events/Subscribe': method('Filters', 'Event'),
        'images.v1.Images/Get': method('Name', 'ImageAnswer'),
        'content.v1.Content/Read': method('ContentRequest', 'ContentPart'),
        [CRI_STATUS]: method('StatusRequest', 'StatusAnswer'),
      },
    },
    Event: { fields: {} },
    Name: { fields: { name: field(1) } },
    Timestamp: { fields: { seconds: field(1, 'int64'), nanos: field(2, 'int32') } },
    Any: { fields: { typeUrl: field(1), value: field(2, 'bytes') } },
    FieldMask: { fields: { paths: { ...field(1), rule: 'repeated' } } },
    Container: {
      fields: {
        id: field(1),
        labels: map(2, 'string'),
        image: field(3),
        createdAt: field(8, 'Timestamp'),
        extensions: map(10, 'Any'),
      },
    },
    ContainerAnswer: { fields: { container: field(1, 'Container') } },
    Filters: { fields: { filters: { ...field(1), rule: 'repeated' } } },
    ContainerList: { fields: { containers: { ...field(1, 'Container'), rule: 'repeated' } } },
    ContainerUpdate: { fields: { container: field(1, 'Container'), mask: field(2, 'FieldMask') } },
    Descriptor: { fields: { digest: field(2) } },
    Image: { fields: { target: field(3, 'Descriptor'), updatedAt: field(8, 'Timestamp') } },
    ImageAnswer: { fields: { image: field(1, 'Image') } },
    ContentRequest: { fields: { digest: field(1), size: field(3, 'int64') } },
    StatusRequest: { fields: { verbose: field(1, 'bool') } },
    StatusAnswer: { fields: { info: map(2, 'string') } },
    ContentPart: { fields: { data: field(2, 'bytes') } },
  },
};
