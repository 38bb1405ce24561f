/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tun-write DEVICE: makes the IP packet on standard input arrive on a TUN device. The programs of the device have run when
 * it ends.
 */
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

int main(int count, char **argument)
{
	struct ifreq request = { .ifr_flags = IFF_TUN | IFF_NO_PI };
	char packet[65536];
	const size_t size = fread(packet, 1, sizeof(packet), stdin);
	const int fd = open("/dev/net/tun", O_RDWR);

	if (count != 2)
		return 2;
	strncpy(request.ifr_name, argument[1], IFNAMSIZ - 1);
	if (fd >= 0 && ioctl(fd, TUNSETIFF, &request) >= 0 && write(fd, packet, size) >= 0)
		return 0;
	perror(argument[1]);
	return 1;
}
