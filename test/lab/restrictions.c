/*
 * Prints what systemd's restrictions leave to this process, as lines of a name and a result, such as `@swap EPERM`.
 * The calls that could change the machine get invalid arguments, so they also fail without a restriction, but with
 * another error.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define FAMILY(name, type) report(#name, socket(name, type, 0))

static void report(const char *name, long result)
{
	printf("%s %s\n", name, result < 0 ? strerrorname_np(errno) : "ok");
}

static void try_calls(void)
{
	report("@clock", syscall(SYS_adjtimex, NULL));
	report("@module", syscall(SYS_delete_module, NULL, 0));
	report("@reboot", syscall(SYS_reboot, 0, 0, 0, NULL));
	report("@swap", syscall(SYS_swapoff, NULL));
#ifdef __x86_64__
	report("@cpu-emulation", syscall(SYS_modify_ldt, 0, NULL, 0));
	report("@obsolete", syscall(SYS_ustat, 0, NULL));
	report("@raw-io", syscall(SYS_ioperm, 0, 0, 0));
#endif
	report("io_uring_setup", syscall(SYS_io_uring_setup, 0, NULL));
	report("perf_event_open", syscall(SYS_perf_event_open, NULL, 0, 0, 0, -1L));
	report("userfaultfd", syscall(SYS_userfaultfd, -1));
	report("ptrace", syscall(SYS_ptrace, -1, 0, NULL, NULL));
	report("realtime", sched_setscheduler(0, SCHED_FIFO, NULL));
	report("personality", personality(ADDR_NO_RANDOMIZE));
	report("setuid-file", chmod("", 04755));
	report("namespaces", unshare(CLONE_NEWUTS));
}

int main(void)
{
	char mounts[64] = "";

	for (int capability = 0; prctl(PR_CAPBSET_READ, capability) >= 0; capability++)
		printf("capability-%d %d\n", capability, prctl(PR_CAPBSET_READ, capability));
	printf("no-new-privileges %d\n", prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0));
	if (readlink("/proc/self/ns/mnt", mounts, sizeof(mounts) - 1) > 0)
		printf("mounts %s\n", mounts);
	FAMILY(AF_UNIX, SOCK_DGRAM);
	FAMILY(AF_INET, SOCK_DGRAM);
	FAMILY(AF_INET6, SOCK_DGRAM);
	FAMILY(AF_NETLINK, SOCK_RAW);
	FAMILY(AF_PACKET, SOCK_RAW);
	FAMILY(AF_VSOCK, SOCK_STREAM);
	FAMILY(AF_ALG, SOCK_SEQPACKET);
	FAMILY(AF_KEY, SOCK_RAW);
	FAMILY(AF_XDP, SOCK_RAW);
	try_calls();
	return 0;
}
