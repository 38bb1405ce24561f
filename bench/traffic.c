/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client and server of all benchmarks, in one static binary:
 *   traffic now                            prints the monotonic clock in ns at the start of the process
 *   traffic echo CPU PORT                  returns every byte, one connection after the other
 *   traffic rr CPU ADDRESS PORT MS         measures round trips of 1 byte; {"p50","p99"} in ns, {"count"}
 *   traffic accept CPU PORT                accepts and resets connections
 *   traffic connect CPU ADDRESS PORT MS    opens connections until the server resets them; {"perSecond"}
 *   traffic knock CPU ADDRESS PORT PORTS RATE MS  connects to PORTS closed ports in turn, RATE times a second; {"seconds"}
 *   traffic answer CPU PORT                answers DNS queries with one address
 *   traffic fresh CPU PORT                 the same with a new address in each answer
 *   traffic resolve CPU ADDRESS PORT MS OPEN  sends DNS queries for 512 names, OPEN at a time; {"p50","perSecond"}
 *   traffic lookups CPU ADDRESS PORT COUNT OPEN  the same until COUNT are answered
 *   traffic watch ADDRESS PORT             queries 000.example every 5 ms until SIGTERM; {"slowest"} in ns, {"failed"}
 *   traffic tick ADDRESS PORT INTERVAL_US  sends numbered datagrams with their time
 *   traffic first ADDRESS PORT             prints the ms from its start to its first connection, then waits for SIGTERM
 *   traffic reach ADDRESS PORT             connects once; {"start","connected"} on the monotonic clock in ns
 *   traffic gaps PORT                      prints a line {"last","first"} per gap: the send times before and after it
 * CPU: number of the CPU to run on, or -1 for any.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define MAX_SAMPLES (1 << 20)
/* A lost SYN would be retransmitted after a second. A new attempt measures more exactly. */
#define ATTEMPT_MS 20

struct datagram {
	uint64_t number;
	uint64_t sent_ns;
};

static void fail(const char *what)
{
	perror(what);
	exit(1);
}

static uint64_t now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

static void run_on(const char *cpu)
{
	cpu_set_t set;

	if (atoi(cpu) < 0)
		return;
	CPU_ZERO(&set);
	CPU_SET(atoi(cpu), &set);
	if (sched_setaffinity(0, sizeof(set), &set))
		fail("sched_setaffinity");
}

/* An address of either family. */
struct place {
	union {
		struct sockaddr any;
		struct sockaddr_in four;
		struct sockaddr_in6 six;
	};
	socklen_t size;
};

static struct place at(const char *address, const char *port)
{
	struct place place = { .six = { .sin6_family = AF_INET6, .sin6_port = htons(atoi(port)) },
			       .size = sizeof(place.six) };
	struct in_addr four;

	if (inet_pton(AF_INET6, address, &place.six.sin6_addr) == 1)
		return place;
	if (inet_pton(AF_INET, address, &four) != 1)
		fail(address);
	place.four = (struct sockaddr_in){ .sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = four };
	place.size = sizeof(place.four);
	return place;
}

static int open_socket(int family, int type)
{
	int fd = socket(family, type, 0);

	if (fd < 0)
		fail("socket");
	return fd;
}

static int listen_on(const char *port)
{
	struct place address = at("::", port); /* also accepts IPv4 */
	int fd = open_socket(AF_INET6, SOCK_STREAM), one = 1;

	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
	if (bind(fd, &address.any, address.size) || listen(fd, 4096))
		fail("listen");
	return fd;
}

static int connect_to(const struct place *address)
{
	int fd = open_socket(address->any.sa_family, SOCK_STREAM), one = 1;

	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
	/* A server that resets connections can be faster than the client's return from connect. */
	if (connect(fd, &address->any, address->size) && errno != ECONNRESET)
		fail("connect");
	return fd;
}

static int accept_from(int listener)
{
	int fd = accept(listener, NULL, NULL), one = 1;

	if (fd < 0)
		fail("accept");
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
	return fd;
}

static int by_value(const void *left, const void *right)
{
	uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;

	return (a > b) - (a < b);
}

static _Noreturn int serve_echo(char **arguments)
{
	int listener = listen_on(arguments[1]);
	char byte;

	run_on(arguments[0]);
	for (;;) {
		int fd = accept_from(listener);

		while (read(fd, &byte, 1) == 1 && write(fd, &byte, 1) == 1)
			;
		close(fd);
	}
}

static int measure_round_trips(char **arguments)
{
	uint32_t *samples = malloc(MAX_SAMPLES * sizeof(*samples));
	struct place address = at(arguments[1], arguments[2]);
	uint64_t end, before;
	size_t count = 0;
	char byte = 'x';
	int fd;

	run_on(arguments[0]);
	fd = connect_to(&address);
	end = now() + strtoull(arguments[3], NULL, 10) * 1000000;
	while (count < MAX_SAMPLES && (before = now()) < end) {
		if (write(fd, &byte, 1) != 1 || read(fd, &byte, 1) != 1)
			fail("round trip");
		samples[count++] = now() - before;
	}
	qsort(samples, count, sizeof(*samples), by_value);
	printf("{\"p50\":%u,\"p99\":%u,\"count\":%zu}\n", samples[count / 2], samples[count * 99 / 100], count);
	return 0;
}

/* Closes connections with a reset, so that no end stays in TIME_WAIT and ports can be reused. */
static _Noreturn int serve_accept(char **arguments)
{
	struct linger reset = { .l_onoff = 1, .l_linger = 0 };
	int listener = listen_on(arguments[1]);

	run_on(arguments[0]);
	for (;;) {
		int fd = accept_from(listener);

		setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
		close(fd);
	}
}

static int measure_connects(char **arguments)
{
	struct place address = at(arguments[1], arguments[2]);
	uint64_t count = 0, start, end;
	char byte;

	run_on(arguments[0]);
	start = now();
	end = start + strtoull(arguments[3], NULL, 10) * 1000000;
	while (now() < end) {
		int fd = connect_to(&address);

		if (read(fd, &byte, 1) > 0)
			fail("read");
		close(fd);
		count++;
	}
	printf("{\"perSecond\":%.1f}\n", (double)count * 1e9 / (double)(now() - start));
	return 0;
}

/* Needs no server, and so makes more connections than measure_connects. It is slower than RATE if the CPU is. */
static int knock(char **arguments)
{
	const int first = atoi(arguments[2]), ports = atoi(arguments[3]);
	const uint64_t rate = atoi(arguments[4]), count = rate * atoi(arguments[5]) / 1000;
	struct place address = at(arguments[1], arguments[2]);
	uint64_t start;

	run_on(arguments[0]);
	start = now();
	for (uint64_t i = 0; i < count; i++) {
		int fd = open_socket(address.any.sa_family, SOCK_STREAM);

		address.six.sin6_port = htons(first + i % ports); /* at the same offset in both families */
		if (!connect(fd, &address.any, address.size) || errno != ECONNREFUSED)
			fail("knock");
		close(fd);
		if (now() - start < i * 1000000000 / rate)
			usleep(1000);
	}
	printf("{\"seconds\":%.4f}\n", (double)(now() - start) / 1e9);
	return 0;
}

static _Noreturn int send_ticks(char **arguments)
{
	struct place address = at(arguments[0], arguments[1]);
	struct timespec pause = { .tv_nsec = atol(arguments[2]) * 1000 };
	struct datagram datagram = { 0 };
	int fd = open_socket(address.any.sa_family, SOCK_DGRAM);

	for (;;) {
		datagram.number++;
		datagram.sent_ns = now();
		sendto(fd, &datagram, sizeof(datagram), 0, &address.any, address.size);
		nanosleep(&pause, NULL);
	}
}

static int watch_gaps(char **arguments)
{
	struct place address = at("::", arguments[0]);
	struct datagram before = { 0 }, datagram;
	int fd = open_socket(AF_INET6, SOCK_DGRAM);

	if (bind(fd, &address.any, address.size))
		fail("bind");
	while (read(fd, &datagram, sizeof(datagram)) == sizeof(datagram)) {
		if (before.number && datagram.number != before.number + 1) {
			printf("{\"last\":%llu,\"first\":%llu}\n", (unsigned long long)before.sent_ns,
			       (unsigned long long)datagram.sent_ns);
			fflush(stdout);
		}
		before = datagram;
	}
	return 1;
}

static int can_connect(const struct place *address)
{
	int fd = open_socket(address->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK), error = 0;
	struct pollfd connected = { .fd = fd, .events = POLLOUT };
	socklen_t size = sizeof(error);

	if (connect(fd, &address->any, address->size) && errno != EINPROGRESS)
		error = errno;
	else if (poll(&connected, 1, ATTEMPT_MS) != 1)
		error = ETIMEDOUT;
	else
		getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &size);
	close(fd);
	return !error;
}

static int measure_first_connection(char **arguments)
{
	uint64_t start = now();
	struct place address = at(arguments[0], arguments[1]);

	signal(SIGTERM, _exit); /* the first process of a container ignores it by default */
	while (!can_connect(&address))
		usleep(1000);
	printf("%.1f\n", (double)(now() - start) / 1e6);
	fflush(stdout);
	for (;;)
		pause();
}

/* A query for the IPv4 address of 000.example, and the end of its answer: 198.51.100.1, valid for a minute. */
static const char QUERY[] = "\0\0\1\0\0\1\0\0\0\0\0\0\3"
			    "000\7example\0\0\1\0\1";
#define DIGITS 13
static const char RECORD[] = "\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4\xc6\x33\x64\1";
#define QUERY_SIZE (sizeof(QUERY) - 1)
#define RECORD_SIZE (sizeof(RECORD) - 1)

static _Noreturn void answer_queries(char **arguments, bool is_fresh)
{
	struct place address = at("::", arguments[1]), client;
	int fd = open_socket(AF_INET6, SOCK_DGRAM);
	char message[QUERY_SIZE + RECORD_SIZE];

	run_on(arguments[0]);
	if (bind(fd, &address.any, address.size))
		fail("bind");
	for (uint32_t count = 0;; count++) {
		const uint32_t fresh = htonl(11 << 24 | (count & 0xffffff));

		client.size = sizeof(client.six);
		if (recvfrom(fd, message, QUERY_SIZE, 0, &client.any, &client.size) != QUERY_SIZE)
			continue;
		message[2] |= '\x80'; /* response */
		message[7] = 1;	      /* answers */
		memcpy(message + QUERY_SIZE, RECORD, RECORD_SIZE);
		if (is_fresh)
			memcpy(message + sizeof(message) - sizeof(fresh), &fresh, sizeof(fresh));
		sendto(fd, message, sizeof(message), 0, &client.any, client.size);
	}
}

static int serve_answers(char **arguments)
{
	answer_queries(arguments, false);
}

static int serve_fresh(char **arguments)
{
	answer_queries(arguments, true);
}

/* Each query has a number of its own, so that a late answer is not taken for that of another. */
static int measure_queries(char **arguments, uint64_t duration, size_t limit)
{
	uint32_t *samples = malloc(MAX_SAMPLES * sizeof(*samples));
	struct place address = at(arguments[1], arguments[2]);
	const struct timeval timeout = { .tv_usec = 200000 };
	const uint64_t start = now();
	int fd = open_socket(address.any.sa_family, SOCK_DGRAM), open = atoi(arguments[4]);
	static uint64_t sent[1 << 16];
	char query[QUERY_SIZE], answer[512];
	uint16_t next = 0, id;
	size_t count = 0;

	run_on(arguments[0]);
	memcpy(query, QUERY, QUERY_SIZE);
	setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
	if (connect(fd, &address.any, address.size))
		fail("connect");
	for (int more = open; now() - start < duration && count < limit;) {
		for (; more > 0; more--, next++) {
			memcpy(query, &next, sizeof(next));
			/* equal questions would share an answer */
			for (int digit = 0; digit < 3; digit++)
				query[DIGITS + digit] = (char)('0' + (next >> 3 * digit) % 8);
			sent[next] = now();
			if (send(fd, query, QUERY_SIZE, 0) < 0)
				fail("send");
		}
		if (recv(fd, answer, sizeof(answer), 0) < (ssize_t)(QUERY_SIZE + RECORD_SIZE)) {
			more = open; /* lost or refused */
			continue;
		}
		memcpy(&id, answer, sizeof(id));
		samples[count++] = now() - sent[id];
		more = 1;
	}
	if (!count)
		fail("no answer");
	duration = now() - start;
	qsort(samples, count, sizeof(*samples), by_value);
	printf("{\"p50\":%u,\"perSecond\":%.0f}\n", samples[count / 2], count * 1e9 / duration);
	return 0;
}

static int measure_answers(char **arguments)
{
	return measure_queries(arguments, strtoull(arguments[3], NULL, 10) * 1000000, MAX_SAMPLES);
}

static int measure_lookups(char **arguments)
{
	const size_t count = strtoul(arguments[3], NULL, 10);

	return measure_queries(arguments, 60000000000, count < MAX_SAMPLES ? count : MAX_SAMPLES);
}

static int watch_lookups(char **arguments)
{
	const struct place address = at(arguments[0], arguments[1]);
	const struct timeval timeout = { .tv_sec = 5 };
	const struct timespec pause = { .tv_nsec = 5000000 };
	unsigned long long slowest = 0, failed = 0;
	sigset_t end;

	sigemptyset(&end);
	sigaddset(&end, SIGTERM);
	sigprocmask(SIG_BLOCK, &end, NULL);
	do {
		const int fd = open_socket(address.any.sa_family, SOCK_DGRAM);
		const uint64_t start = now();
		char answer[512];
		uint64_t took;

		setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
		sendto(fd, QUERY, QUERY_SIZE, 0, &address.any, address.size);
		failed += recv(fd, answer, sizeof(answer), 0) < (ssize_t)(QUERY_SIZE + RECORD_SIZE);
		took = now() - start;
		slowest = took > slowest ? took : slowest;
		close(fd);
	} while (sigtimedwait(&end, NULL, &pause) < 0);
	printf("{\"slowest\":%llu,\"failed\":%llu}\n", slowest, failed);
	return 0;
}

static int measure_reach(char **arguments)
{
	const struct place address = at(arguments[0], arguments[1]);
	const unsigned long long start = now();

	connect_to(&address);
	printf("{\"start\":%llu,\"connected\":%llu}\n", start, (unsigned long long)now());
	return 0;
}

static int tell_time(char **arguments)
{
	(void)arguments;
	printf("%llu\n", (unsigned long long)now());
	return 0;
}

static const struct mode {
	const char *name;
	int arguments;
	int (*run)(char **arguments);
} MODES[] = {
	{ "now", 0, tell_time },	{ "echo", 2, serve_echo },	    { "rr", 4, measure_round_trips },
	{ "accept", 2, serve_accept },	{ "connect", 4, measure_connects }, { "knock", 6, knock },
	{ "answer", 2, serve_answers }, { "resolve", 5, measure_answers },  { "tick", 3, send_ticks },
	{ "reach", 2, measure_reach },	{ "gaps", 1, watch_gaps },	    { "first", 2, measure_first_connection },
	{ "fresh", 2, serve_fresh },	{ "lookups", 5, measure_lookups },  { "watch", 2, watch_lookups },
};

int main(int count, char **arguments)
{
	for (size_t i = 0; count > 1 && i < sizeof(MODES) / sizeof(*MODES); i++)
		if (!strcmp(arguments[1], MODES[i].name) && count == MODES[i].arguments + 2)
			return MODES[i].run(arguments + 2);
	fprintf(stderr, "usage: see the comment at the top of traffic.c\n");
	return 2;
}
