/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weir's network plugin for runtimes other than Docker. containerd, Nomad and Kubernetes run it through CNI, and Podman
 * through its network tool netavark, to connect or disconnect a container. The agent does the work. This program is
 * only a "relay": it sends its arguments, variables and input to the agent's socket, and prints the answer
 * (protocol/call.ts has the format). It is written in C because some runtimes call it every few seconds.
 *
 * Disconnecting a container (a "removal") succeeds even while the agent is stopped. The call is then saved in a spool
 * folder, which the agent reads before any other call.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <net/if.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define MAX_BYTES (1 << 20)
#define VERSIONS "\"0.3.0\",\"0.3.1\",\"0.4.0\",\"1.0.0\",\"1.1.0\""
#define ABOUT "CNI weir plugin v" WEIR_VERSION "\nCNI protocol versions supported: 0.3.0, 0.3.1, 0.4.0, 1.0.0, 1.1.0\n"

/* The seconds for which a call is retried while the agent is not running, as during its restart. */
#define AWAY 15
#define AWAY_STATUS 3
/* The seconds to wait for the agent's answer. */
#define ANSWER 60
#define ANSWER_REMOVAL 10
#define RETRY_US 50000

/* Codes of the CNI specification. */
enum code { IO_FAILURE = 5, TRY_LATER = 11, UNAVAILABLE = 50 };

struct buffer {
	size_t length;
	char bytes[MAX_BYTES];
};

static struct buffer call, answer;
static const char *run_dir = "/run/weir";
/* Set for calls of Podman, whose command is an argument. That of CNI is in CNI_COMMAND. */
static bool is_netavark;

static _Noreturn void fail(enum code code, const char *message)
{
	if (is_netavark)
		printf("{\"error\":\"weir: %s\"}\n", message);
	else
		printf("{\"cniVersion\":\"1.1.0\",\"code\":%d,\"msg\":\"weir: %s\"}\n", code, message);
	exit(1);
}

static void add_word(const char *word)
{
	size_t size = strlen(word) + 1;

	if (size >= MAX_BYTES - call.length)
		fail(IO_FAILURE, "the call has more than 1 MiB");
	memcpy(call.bytes + call.length, word, size);
	call.length += size;
}

/* Appends the rest of a file to the buffer. Returns false after an error, or if the buffer is full. */
static bool read_all(int fd, struct buffer *buffer)
{
	ssize_t count;

	while ((count = read(fd, buffer->bytes + buffer->length, MAX_BYTES - buffer->length)) > 0)
		buffer->length += count;
	return count == 0 && buffer->length < MAX_BYTES;
}

static bool write_call(int fd)
{
	ssize_t count;

	for (size_t done = 0; done < call.length; done += count)
		if ((count = write(fd, call.bytes + done, call.length - done)) < 0)
			return false;
	return true;
}

/* Builds the call from the arguments, the CNI_ variables and the input. An empty word ends each of the two lists. */
static void read_call(char **args)
{
	for (; *args && **args; args++)
		add_word(*args);
	add_word("");
	for (char **variable = environ; *variable; variable++)
		if (!strncmp(*variable, "CNI_", 4))
			add_word(*variable);
	add_word("");
	if (!read_all(STDIN_FILENO, &call))
		fail(IO_FAILURE, "cannot read the input, or it has more than 1 MiB");
}

/* Sends the call to the agent once. Returns whether it has answered; otherwise errno has the reason. */
static bool ask(int seconds)
{
	const struct timeval limit = { .tv_sec = seconds };
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM, 0), error;
	bool is_answered;

	snprintf(address.sun_path, sizeof(address.sun_path), "%s/cni.sock", run_dir);
	setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
	setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
	answer.length = errno = 0;
	is_answered = !connect(fd, (struct sockaddr *)&address, sizeof(address)) && write_call(fd) &&
		      !shutdown(fd, SHUT_WR) && read_all(fd, &answer) && answer.length > 0;
	error = errno;
	close(fd);
	errno = error;
	return is_answered;
}

static double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

/* Retries the call until the agent answers, or exits. Any call can be repeated, even after the agent died during it. */
static void ask_patiently(bool is_status)
{
	const double end = now() + (is_status ? AWAY_STATUS : AWAY);

	while (!ask(is_status ? AWAY_STATUS : ANSWER)) {
		if (errno == EACCES)
			fail(IO_FAILURE, "only root can connect containers (rootless runtimes are not supported)");
		if (now() > end)
			fail(is_status ? UNAVAILABLE : TRY_LATER, "the agent does not answer (see `systemctl status weir`)");
		usleep(RETRY_US);
	}
}

/* Writes the call to the spool folder. Its name starts with a dot until it is complete, so that the agent skips it. */
static bool spool(void)
{
	char folder[PATH_MAX], name[64];
	int dir, fd;

	snprintf(folder, sizeof(folder), "%s/cni-calls", run_dir);
	snprintf(name, sizeof(name), ".%f-%d", now(), getpid());
	umask(022);
	mkdir(run_dir, 0755);
	mkdir(folder, 0700);
	dir = open(folder, O_DIRECTORY);
	fd = openat(dir, name, O_WRONLY | O_CREAT | O_EXCL, 0600);
	return fd >= 0 && write_call(fd) && !close(fd) && !renameat(dir, name, dir, name + 1);
}

/*
 * As Podman's OCI hook, this program stops a container whose rules would not be enforced. The hook runs for all
 * containers of the host, so only an explicit refusal stops one. If the agent is not running, the container starts, and
 * the agent reports it later.
 */
static int run_hook(void)
{
	/* an answer that starts with '2' is a refusal, and its reason follows */
	if (!ask(ANSWER_REMOVAL) || answer.bytes[0] != '2')
		return 0;
	fwrite(answer.bytes + 1, 1, answer.length - 1, stderr);
	return 1;
}

/* If installed as `loopback`, the relay replaces that CNI plugin, without which containerd starts no pod. */
static int run_loopback(const char *command)
{
	struct ifreq device = { .ifr_name = "lo", .ifr_flags = IFF_UP | IFF_LOOPBACK };
	const char *namespace = getenv("CNI_NETNS");

	if (strcmp(command, "ADD"))
		return 0;
	if (!namespace || setns(open(namespace, O_RDONLY), CLONE_NEWNET) ||
	    ioctl(socket(AF_UNIX, SOCK_DGRAM, 0), SIOCSIFFLAGS, &device))
		fail(IO_FAILURE, "cannot set lo up in CNI_NETNS");
	return puts("{\"interfaces\":[{\"name\":\"lo\"}]}") < 0;
}

int main(int count, char **args)
{
	const char *command = count > 1 ? args[1] : getenv("CNI_COMMAND");

	is_netavark = count > 1;
	signal(SIGPIPE, SIG_IGN);
	if (getenv("WEIR_RUN_DIR"))
		run_dir = getenv("WEIR_RUN_DIR");
	/* Nomad reads the version from this line */
	if (!command || !*command)
		return fputs(ABOUT, stderr) < 0;
	if (!strcmp(command, "VERSION"))
		return puts("{\"cniVersion\":\"1.1.0\",\"supportedVersions\":[" VERSIONS "]}") < 0;
	if (!strcmp(command, "info"))
		return puts("{\"version\":\"" WEIR_VERSION "\",\"api_version\":\"1.0.0\"}") < 0;
	read_call(args + 1);
	if (!strcmp(program_invocation_short_name, "loopback"))
		return run_loopback(command);
	if (is_netavark && !strcmp(command, "start-hook"))
		return run_hook();
	/* a removal is tried once and then spooled; any other call is retried */
	if (strcmp(command, is_netavark ? "teardown" : "DEL")) {
		ask_patiently(!strcmp(command, "STATUS"));
	} else if (!ask(ANSWER_REMOVAL)) {
		if (!spool())
			fail(TRY_LATER, "the agent does not answer, and the call cannot be left for it");
		return 0;
	}
	fwrite(answer.bytes + 1, 1, answer.length - 1, stdout);
	return answer.bytes[0] != '0';
}
