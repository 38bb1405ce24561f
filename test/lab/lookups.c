/*
 * lookups NAME: resolves a name with the C library until SIGTERM. Prints a line for ten answers and for each failure,
 * and then the results.
 */
#include <errno.h>
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define PAUSE_US 5000

static long now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void print_failure(int error, long ms)
{
	const char *cause = strerror(errno);
	const time_t now = time(NULL);
	char clock[sizeof("00:00:00")];

	strftime(clock, sizeof(clock), "%T", gmtime(&now));
	printf("failure at %s after %ld ms: %s (errno: %s)\n", clock, ms, gai_strerror(error), cause);
}

int main(int count, char **arguments)
{
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
	const struct timespec pause = { .tv_nsec = PAUSE_US * 1000 };
	long answered = 0, failed = 0, longest = 0;
	sigset_t end;

	if (count != 2)
		return 2;
	sigemptyset(&end);
	sigaddset(&end, SIGTERM);
	sigprocmask(SIG_BLOCK, &end, NULL);
	setlinebuf(stdout);
	do {
		const long start = now_ms();
		struct addrinfo *found;
		const int error = getaddrinfo(arguments[1], NULL, &hints, &found);

		if (error) {
			print_failure(error, now_ms() - start);
			failed++;
		} else {
			freeaddrinfo(found);
			if (answered++ % 10 == 0)
				puts("resolves");
		}
		if (now_ms() - start > longest)
			longest = now_ms() - start;
	} while (sigtimedwait(&end, NULL, &pause) < 0);
	printf("{\"answered\": %ld, \"failed\": %ld, \"longestMs\": %ld}\n", answered, failed, longest);
	return 0;
}
