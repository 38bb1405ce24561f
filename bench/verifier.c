/* SPDX-License-Identifier: Apache-2.0 */
/* verifier OBJECT: loads a BPF object, and prints the verifier's statistics for each of its programs. */
#include <bpf/libbpf.h>

#define LOG_STATISTICS 4
#define LOG_SIZE 8192
#define MAX_PROGRAMS 64

int main(int count, char **arguments)
{
	struct bpf_object *object = count == 2 ? bpf_object__open(arguments[1]) : NULL;
	static char logs[MAX_PROGRAMS][LOG_SIZE];
	struct bpf_program *program = NULL;
	int error;

	if (!object)
		return 2;
	for (int i = 0; i < MAX_PROGRAMS && (program = bpf_object__next_program(object, program)); i++) {
		bpf_program__set_log_level(program, LOG_STATISTICS);
		bpf_program__set_log_buf(program, logs[i], LOG_SIZE);
	}
	error = bpf_object__load(object);
	for (int i = 0; i < MAX_PROGRAMS && (program = bpf_object__next_program(object, program)); i++)
		printf("program %s\n%s", bpf_program__name(program), logs[i]);
	return error != 0;
}
