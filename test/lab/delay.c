/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A long and lossy cable between two TAP devices, because not every kernel has netem. Statically linked.
 *   delay DEVICE DEVICE MS PERCENT     in each direction, delays frames by MS and loses PERCENT of them, until SIGTERM
 */
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define FRAMES 8192

/* The frames in flight. All have the same delay, so the oldest one is due first. */
static struct frame {
	long due;
	int to, size;
	char bytes[2048];
} queue[FRAMES];

static long now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int open_device(const char *name)
{
	struct ifreq request = { .ifr_flags = IFF_TAP | IFF_NO_PI };
	int fd = open("/dev/net/tun", O_RDWR);

	strncpy(request.ifr_name, name, IFNAMSIZ - 1);
	if (fd < 0 || ioctl(fd, TUNSETIFF, &request) < 0) {
		perror(name);
		exit(1);
	}
	return fd;
}

int main(int count, char **argument)
{
	struct pollfd ends[2] = { { .events = POLLIN }, { .events = POLLIN } };
	unsigned long first = 0, next = 0;

	if (count != 5)
		return 2;
	for (int i = 0; i < 2; i++)
		ends[i].fd = open_device(argument[1 + i]);
	srand48(getpid());
	for (;;) {
		const struct frame *oldest = &queue[first % FRAMES];
		const long wait = oldest->due - now_ms();

		if (first < next && wait <= 0) {
			if (write(oldest->to, oldest->bytes, oldest->size) < 0)
				perror("write");
			first++;
			continue;
		}
		poll(ends, 2, first < next ? wait : -1);
		for (int i = 0; i < 2; i++) {
			struct frame frame = { .due = now_ms() + atoi(argument[3]), .to = ends[!i].fd };

			if (!ends[i].revents)
				continue;
			frame.size = read(ends[i].fd, frame.bytes, sizeof(frame.bytes));
			if (frame.size < 0)
				return 1;
			if (next - first < FRAMES && 100 * drand48() >= atof(argument[4]))
				queue[next++ % FRAMES] = frame;
		}
	}
}
