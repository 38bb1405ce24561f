/** The compiled programs. The paths are valid from dist/bpf and from dist/bundle. */
export const DATAPATH_ELF = new URL('../bpf/datapath.bpf.o', import.meta.url);
export const SOCKET_ELF = new URL('../bpf/socket.bpf.o', import.meta.url);
export const RESOLVER_ELF = new URL('../bpf/resolver.bpf.o', import.meta.url);
export const BLOCK_ELF = new URL('../bpf/block.bpf.o', import.meta.url);
export const BLOCK_XDP_ELF = new URL('../bpf/block-xdp.bpf.o', import.meta.url);
