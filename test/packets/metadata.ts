/**
 * Packets with a VLAN tag, a tunnel key or a `tc_index` beside the frame, which BPF_PROG_TEST_RUN can neither make nor show. A small
 * program adds them, calls the program under test, and reads the key that the packet has afterwards.
 */
import { addressBytes, addressFromBytes } from '../../base/core/index.ts';
import { BpfObject, testRun } from '../../base/kernel/index.ts';
import { compile } from '../kernel/scratch.ts';
import { is6 } from '../support/packet.ts';

export interface TunnelKey {
  /** The other end of the tunnel. */
  host: string;
  identity: number;
}

export interface Metadata {
  /** The key with which the VXLAN device has received the packet. */
  tunnel?: TunnelKey;
  /** The tag control information of a VLAN tag. It must not be 0. */
  vlan?: number;
  tcIndex?: number;
}

interface Afterwards {
  tunnel: TunnelKey | undefined;
  tcIndex: number;
  priority: number;
  /** Whether the packet has the type PACKET_HOST. A network stack ignores frames for other hosts. */
  isForReceiver: boolean;
}

/** Linux exchanges the ends between setting and reading a key, so the other host is the local end in both cases here. */
const SOURCE = `
#include <bpf/bpf_endian.h>
char _license[] SEC("license") = "Dual BSD/GPL";
struct metadata { __u32 host[4]; __u32 family; __u32 identity; __u32 vlan; __u32 tc_index; __u32 priority; __u32 type; };
struct { __uint(type, BPF_MAP_TYPE_ARRAY); __uint(max_entries, 1); __type(key, __u32); __type(value, struct metadata); } metadata SEC(".maps");
struct { __uint(type, BPF_MAP_TYPE_PROG_ARRAY); __uint(max_entries, 1); __type(key, __u32); __type(value, __u32); } tested SEC(".maps");

/* A tail call returns to the caller of the function that makes it. The barrier hides from clang that this returns a constant. */
static __noinline int call_tested(struct __sk_buff *skb)
{
	int action = -2;
	bpf_tail_call(skb, &tested, 0);
	asm volatile("" : "+r"(action));
	return action;
}

SEC("tc") int wrap(struct __sk_buff *skb)
{
	__u32 zero = 0;
	struct metadata *data = bpf_map_lookup_elem(&metadata, &zero);
	struct bpf_tunnel_key key = {};
	int action;
	if (!data)
		return -2;
	key.tunnel_id = data->identity;
	if (data->family == 6)
		__builtin_memcpy(key.local_ipv6, data->host, 16);
	else
		key.local_ipv4 = bpf_ntohl(data->host[3]);
	if (data->family && bpf_skb_set_tunnel_key(skb, &key, sizeof(key), data->family == 6 ? BPF_F_TUNINFO_IPV6 : 0))
		return -2;
	if (data->vlan && bpf_skb_vlan_push(skb, bpf_htons(0x8100), data->vlan))
		return -2;
	skb->tc_index = data->tc_index;
	action = call_tested(skb);
	*data = (struct metadata){ .tc_index = skb->tc_index, .priority = skb->priority, .type = skb->pkt_type };
	if (!bpf_skb_get_tunnel_key(skb, &key, sizeof(key), 0)) {
		data->family = 4;
		data->host[2] = bpf_htonl(0xffff);
		data->host[3] = bpf_htonl(key.local_ipv4);
	} else if (!bpf_skb_get_tunnel_key(skb, &key, sizeof(key), BPF_F_TUNINFO_IPV6)) {
		data->family = 6;
		__builtin_memcpy(data->host, key.local_ipv6, 16);
	}
	data->identity = key.tunnel_id;
	return action;
}`;
const AT = { family: 16, identity: 20, vlan: 24, tcIndex: 28, priority: 32, type: 36, end: 40 } as const;
const FIRST = Buffer.alloc(4);

let wrapper: BpfObject | undefined;

function encodeMetadata({ tunnel, vlan = 0, tcIndex = 0 }: Metadata): Buffer {
  const bytes = Buffer.alloc(AT.end);
  bytes.writeUInt32LE(vlan, AT.vlan);
  bytes.writeUInt32LE(tcIndex, AT.tcIndex);
  if (tunnel === undefined) return bytes;
  addressBytes(tunnel.host).copy(bytes);
  bytes.writeUInt32LE(is6(tunnel.host) ? 6 : 4, AT.family);
  bytes.writeUInt32LE(tunnel.identity, AT.identity);
  return bytes;
}

/** Runs a program as `testRun` does. Also returns the metadata that the packet has afterwards. */
export function runWithMetadata(
  program: number,
  run: Parameters<typeof testRun>[1],
  metadata: Metadata,
): ReturnType<typeof testRun> & Afterwards {
  wrapper ??= BpfObject.load(compile(SOURCE), { name: 'metadata' });
  const descriptor = Buffer.alloc(4);
  descriptor.writeUInt32LE(program);
  wrapper.map('tested').update(FIRST, descriptor);
  wrapper.map('metadata').update(FIRST, encodeMetadata(metadata));
  const result = testRun(wrapper.program('wrap'), run);
  const after = wrapper.map('metadata').lookup(FIRST)!;
  const tunnel = { host: addressFromBytes(after, 0), identity: after.readUInt32LE(AT.identity) };
  const [tcIndex, priority] = [after.readUInt32LE(AT.tcIndex), after.readUInt32LE(AT.priority)];
  const isForReceiver = after.readUInt32LE(AT.type) === 0;
  return {
    ...result,
    tcIndex,
    priority,
    isForReceiver,
    tunnel: after.readUInt32LE(AT.family) === 0 ? undefined : tunnel,
  };
}
