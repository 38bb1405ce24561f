/* SPDX-License-Identifier: Apache-2.0 */
/*
 * burst DEVICE MAC THREAD BURSTS SOURCES: sends bursts of small UDP frames to MAC, from random ones of the addresses that
 * `scattered(20, SOURCES)` of block-import.ts returns. THREAD receives them, on this CPU and only between the bursts.
 * Prints {"sent":frames,"ns":median of its CPU time for a frame}.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <netinet/ether.h>
#include <netinet/ip.h>
#include <netinet/udp.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define FRAMES 192 /* the ring of a veth has 256 */
#define STRIDE 2654435761u

struct frame {
	struct ether_header eth;
	struct iphdr ip;
	struct udphdr udp;
	char payload[22];
} __attribute__((packed));

struct usage {
	unsigned long long ns, slices;
};

static void check(int is_ok, const char *what)
{
	if (is_ok)
		return;
	perror(what);
	exit(1);
}

static struct usage usage_of(int thread)
{
	struct usage usage;
	char path[64];
	FILE *file;

	snprintf(path, sizeof(path), "/proc/%d/schedstat", thread);
	file = fopen(path, "r");
	check(file && fscanf(file, "%llu %*u %llu", &usage.ns, &usage.slices) == 2, path);
	fclose(file);
	return usage;
}

static void share_cpu(int thread)
{
	struct sched_param none = {};
	cpu_set_t cpus;

	CPU_ZERO(&cpus);
	CPU_SET(sched_getcpu(), &cpus);
	check(!sched_setaffinity(0, sizeof(cpus), &cpus) && !sched_setaffinity(thread, sizeof(cpus), &cpus), "pin");
	check(!sched_setscheduler(thread, SCHED_BATCH, &none), "schedule");
}

static struct frame frame_from(unsigned index, const char *mac)
{
	struct iphdr ip = { .version = 4, .ihl = 5, .ttl = 64, .protocol = IPPROTO_UDP };
	struct frame frame = { .eth = { .ether_shost = { 2 }, .ether_type = htons(ETHERTYPE_IP) } };
	const unsigned char *bytes = (const void *)&ip;
	unsigned sum = 0;

	ip.tot_len = htons(sizeof(frame) - sizeof(frame.eth));
	ip.saddr = htonl(20 << 24 | (index * STRIDE & 0xffffff));
	ip.daddr = inet_addr("192.0.2.1");
	for (unsigned i = 0; i < sizeof(ip); i += 2)
		sum += bytes[i] << 8 | bytes[i + 1];
	ip.check = htons(~(sum % 0xffff));
	frame.ip = ip;
	frame.udp = (struct udphdr){ .source = htons(9), .dest = htons(9), .len = htons(8 + sizeof(frame.payload)) };
	ether_aton_r(mac, (struct ether_addr *)frame.eth.ether_dhost);
	return frame;
}

static int ascending(const void *a, const void *b)
{
	return *(const int *)a - *(const int *)b;
}

int main(int count, char **argument)
{
	check(count == 6, "usage: burst DEVICE MAC THREAD BURSTS SOURCES");
	struct sockaddr_ll device = { .sll_family = AF_PACKET, .sll_ifindex = if_nametoindex(argument[1]) };
	int thread = atoi(argument[3]), bursts = atoi(argument[4]), sources = atoi(argument[5]);
	int fd = socket(AF_PACKET, SOCK_RAW, 0), times[bursts], kept = 0;

	check(fd >= 0 && !bind(fd, (void *)&device, sizeof(device)), "open a packet socket");
	share_cpu(thread);
	srandom(getpid());
	for (int burst = 0; burst < bursts; burst++) {
		const struct usage before = usage_of(thread);
		struct usage after;

		for (int i = 0; i < FRAMES; i++) {
			const struct frame frame = frame_from(random() % sources, argument[2]);

			check(send(fd, &frame, sizeof(frame), 0) > 0, "send");
		}
		do {
			usleep(2000);
			after = usage_of(thread);
		} while (after.ns == before.ns);
		/* a burst that was interrupted has cost more */
		if (after.slices - before.slices <= 2)
			times[kept++] = after.ns - before.ns;
	}
	check(kept, "all bursts were interrupted");
	qsort(times, kept, sizeof(*times), ascending);
	printf("{\"sent\":%d,\"ns\":%d}\n", bursts * FRAMES, times[kept / 2] / FRAMES);
	return 0;
}
