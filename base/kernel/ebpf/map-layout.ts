/**
 * weir pins its BPF maps, so they stay in the kernel across an upgrade. If a struct in a map has changed meanwhile, the
 * new programs would misread the old entries, even if the size is the same. This file detects that. It reads the fields
 * of keys and values from BTF, the type information of a map in the kernel or in a compiled object that is not loaded
 * yet, and lists the fields that differ.
 */
import { Btf } from './btf.ts';
import type { Field } from './btf.ts';
import { expect } from '../failure.ts';
import { libbpf, viewMemory, writePointer } from './libbpf.ts';
import type { Pointer } from './libbpf.ts';
import { closeFd } from './pin.ts';

export interface MapLayout {
  key: Field[];
  value: Field[];
}

/** Offsets in struct bpf_map_info. */
const MAP_INFO = { size: 80, btf: 64, key: 68, value: 72 } as const;
const BTF_INFO = { size: 32, length: 8 } as const;

/** The last BTF of each origin. A load needs the same one for each of its maps, and parsing it is slow. */
const parsed = new Map<string, WeakRef<{ bytes: Buffer; btf: Btf }>>();

function parse(origin: 'kernel' | 'object', bytes: Buffer): Btf {
  const last = parsed.get(origin)?.deref();
  if (last?.bytes.equals(bytes) === true) return last.btf;
  const btf = new Btf(bytes);
  // a copy, because libbpf frees the bytes of an object
  parsed.set(origin, new WeakRef({ bytes: Buffer.from(bytes), btf }));
  return btf;
}

function readInfo(fd: number, info: Buffer, what: string): void {
  const size = Buffer.alloc(4);
  size.writeUInt32LE(info.length);
  expect(libbpf().bpf_obj_get_info_by_fd(fd, info, size), `read ${what}`);
}

function readBtf(id: number): Btf {
  const fd = expect(libbpf().bpf_btf_get_fd_by_id(id), `open BTF ${id}`);
  try {
    const info = Buffer.alloc(BTF_INFO.size);
    readInfo(fd, info, `the size of BTF ${id}`);
    const bytes = Buffer.alloc(info.readUInt32LE(BTF_INFO.length));
    writePointer(info, bytes, 0);
    readInfo(fd, info, `BTF ${id}`);
    return parse('kernel', bytes);
  } finally {
    closeFd(fd);
  }
}

/** Returns the layout of a map in the kernel, or undefined if the map has no BTF. */
export function mapLayout(fd: number): MapLayout | undefined {
  const info = Buffer.alloc(MAP_INFO.size);
  readInfo(fd, info, 'the layout of a map');
  const id = info.readUInt32LE(MAP_INFO.btf);
  const [key, value] = [info.readUInt32LE(MAP_INFO.key), info.readUInt32LE(MAP_INFO.value)];
  if (id === 0 || key === 0) return undefined;
  const btf = readBtf(id);
  return { key: btf.fields(key), value: btf.fields(value) };
}

/** Returns the layout of a map in an open object, or undefined if the object has no BTF. */
export function objectLayout(object: Pointer, map: Pointer): MapLayout | undefined {
  const lib = libbpf();
  const objectBtf = lib.bpf_object__btf(object);
  const [key, value] = [lib.bpf_map__btf_key_type_id(map), lib.bpf_map__btf_value_type_id(map)];
  if (!objectBtf || key === 0) return undefined;
  const length = Buffer.alloc(4);
  const bytes = lib.btf__raw_data(objectBtf, length);
  if (!bytes) return undefined;
  const btf = parse('object', Buffer.from(viewMemory(bytes, length.readUInt32LE())));
  return { key: btf.fields(key), value: btf.fields(value) };
}

/** Returns the paths of the fields that differ, such as "value.low.mac". Returns none if either layout is unknown. */
export function layoutDifferences(one: MapLayout | undefined, other: MapLayout | undefined): string[] {
  if (one === undefined || other === undefined) return [];
  return (['key', 'value'] as const).flatMap((part) => {
    const known = new Set(other[part].map((field) => JSON.stringify(field)));
    const missing = one[part].filter((field) => !known.has(JSON.stringify(field)));
    const isSame = missing.length === 0 && one[part].length === other[part].length;
    // if `one` only lacks fields, all fields of `other` are reported
    const different = isSame || missing.length > 0 ? missing : other[part];
    return different.map(({ path }) => `${part}.${path}`);
  });
}
