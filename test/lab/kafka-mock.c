/*
 * For LD_PRELOAD: moves librdkafka's mock broker from a random port of 127.0.0.1 to port 9092 of the IPv4 address in
 * BROKER_ADDRESS. The broker advertises the address that it is bound to.
 */
#include <arpa/inet.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int bind(int fd, const struct sockaddr *address, socklen_t size)
{
	struct sockaddr_in moved = { .sin_family = AF_INET, .sin_port = htons(9092) };
	const char *wanted = getenv("BROKER_ADDRESS");

	if (address->sa_family == AF_INET && wanted && inet_pton(AF_INET, wanted, &moved.sin_addr) == 1)
		return syscall(SYS_bind, fd, &moved, sizeof(moved));
	return syscall(SYS_bind, fd, address, size);
}
