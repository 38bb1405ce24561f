/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/*
 * Programs for the root cgroup, which run in the socket system calls of every process. They have two jobs:
 * - They let the host's own processes reach published ports and services. `connect` and `sendmsg` get the container's
 *   address as their destination, and `recvmsg` and `getpeername` show the original address again
 *   (lib/service/socket.h).
 * - They record the process of each socket, so that a flow can name the command that has opened it
 *   (lib/process.h).
 *
 * They are an object of their own, so that weir's packet programs also work on a kernel that refuses these. The boolean
 * argument of `socket_translate4` and `socket_translate6` says whether the call is `connect`.
 */
#include "lib/service/socket.h"

char _license[] SEC("license") = "Dual BSD/GPL";

SEC("cgroup/connect4")
int connect4(struct bpf_sock_addr *ctx)
{
	socket_report_netns(ctx);
	socket_note_process(ctx);
	return socket_translate4(ctx, true);
}

SEC("cgroup/connect6")
int connect6(struct bpf_sock_addr *ctx)
{
	socket_note_process(ctx);
	return socket_translate6(ctx, true);
}

SEC("cgroup/sendmsg4")
int sendmsg4(struct bpf_sock_addr *ctx)
{
	socket_note_process(ctx);
	return socket_translate4(ctx, false);
}

SEC("cgroup/sendmsg6")
int sendmsg6(struct bpf_sock_addr *ctx)
{
	socket_note_process(ctx);
	return socket_translate6(ctx, false);
}

SEC("cgroup/recvmsg4")
int recvmsg4(struct bpf_sock_addr *ctx)
{
	return socket_reverse4(ctx);
}

SEC("cgroup/recvmsg6")
int recvmsg6(struct bpf_sock_addr *ctx)
{
	return socket_reverse6(ctx);
}

SEC("cgroup/getpeername4")
int getpeername4(struct bpf_sock_addr *ctx)
{
	return socket_reverse4(ctx);
}

SEC("cgroup/getpeername6")
int getpeername6(struct bpf_sock_addr *ctx)
{
	return socket_reverse6(ctx);
}

SEC("cgroup/sock_release")
int release(struct bpf_sock *socket)
{
	socket_release(socket);
	return SOCKET_PROCEED;
}
