/*
 * A TLS client that costs little: it sends a recorded ClientHello, waits for the server's first flight, and resets.
 *
 *   hellos FILE ADDRESS CONNECTIONS MS    to port 443, so many at a time; prints the answered ones per second
 */
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define MAX_CONNECTIONS 512
#define TLS_HANDSHAKE 0x16

static char hello[4096];
static ssize_t length;

static long now_ms(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

static int send_hello(const struct sockaddr_in *server)
{
	struct linger reset = { .l_onoff = 1 };
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
	if (connect(fd, (const struct sockaddr *)server, sizeof(*server)) || write(fd, hello, length) != length)
		err(1, "send a hello");
	return fd;
}

int main(int argc, char **argv)
{
	struct sockaddr_in server = { .sin_family = AF_INET, .sin_port = htons(443) };
	struct pollfd waiting[MAX_CONNECTIONS];
	long answered = 0, start;
	int count = argc == 5 ? atoi(argv[3]) : 0;

	if (count < 1 || count > MAX_CONNECTIONS || !inet_aton(argv[2], &server.sin_addr))
		errx(2, "usage: hellos FILE ADDRESS CONNECTIONS MS");
	length = read(open(argv[1], O_RDONLY), hello, sizeof(hello));
	for (int at = 0; at < count; at++)
		waiting[at] = (struct pollfd){ .fd = send_hello(&server), .events = POLLIN };
	start = now_ms();
	while (now_ms() - start < atol(argv[4])) {
		poll(waiting, count, 100);
		for (int at = 0; at < count; at++) {
			char type;

			if (!waiting[at].revents)
				continue;
			if (read(waiting[at].fd, &type, 1) != 1 || type != TLS_HANDSHAKE)
				errx(1, "the server has refused a hello");
			answered++;
			close(waiting[at].fd);
			waiting[at].fd = send_hello(&server);
		}
	}
	if (!answered)
		errx(1, "the server has answered no hello");
	printf("%ld\n", answered * 1000 / (now_ms() - start));
	return 0;
}
