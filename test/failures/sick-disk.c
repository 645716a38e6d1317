/*
 * A library for LD_PRELOAD that makes a process's disk slow, hang, or tear a write. Unlike
 * dm-delay, it needs neither root nor a kernel module, and leaves nothing behind.
 *
 * Each write or flush of a regular file waits for as many milliseconds as the file $SICK_DISK has
 * bytes. Truncating that file also releases the calls that are waiting. Reads are not delayed.
 *
 * While the file $TEAR_WRITE exists, the next batch of 8 KiB or more in a log segment is torn as by
 * a power cut: only its first 4 KiB reach the disk. The process then deletes that file, and stops.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { step_ms = 20, page_bytes = 4096 };

static void delay(int fd)
{
	const char *control = getenv("SICK_DISK");
	struct stat file;
	if (control == NULL || fstat(fd, &file) != 0 || !S_ISREG(file.st_mode))
		return;
	for (off_t ms = 0; stat(control, &file) == 0 && ms < file.st_size; ms += step_ms)
		usleep(step_ms * 1000);
}

static void tear(int fd, const struct iovec *from, int count, off64_t at)
{
	const char *control = getenv("TEAR_WRITE");
	if (control == NULL || access(control, F_OK) != 0)
		return;
	char link[32], path[4096] = "";
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof path - 1) < 0 || strstr(path, "/log/segment-") == NULL)
		return;
	_Alignas(page_bytes) char first[2 * page_bytes];
	size_t bytes = 0;
	for (int part = 0; part < count && bytes < sizeof first; part++) {
		size_t left = sizeof first - bytes;
		size_t taken = from[part].iov_len < left ? from[part].iov_len : left;
		memcpy(first + bytes, from[part].iov_base, taken);
		bytes += taken;
	}
	if (bytes < sizeof first || memcmp(first, "ENDb", 4) != 0)
		return;
	syscall(SYS_pwrite64, fd, first, page_bytes, at);
	syscall(SYS_fdatasync, fd);
	unlink(control);
	raise(SIGSTOP);
}

#define SICK(type, name, parameters, before, ...)        \
	type name parameters                             \
	{                                                \
		static type(*real) parameters;           \
		if (real == NULL)                        \
			real = dlsym(RTLD_NEXT, #name);  \
		delay(fd);                               \
		before;                                  \
		return real(__VA_ARGS__);                \
	}
#define TEAR_ONE tear(fd, &(struct iovec){ (void *)from, n }, 1, at)
#define TEAR_MANY tear(fd, from, n, at)

SICK(ssize_t, write, (int fd, const void *from, size_t n), , fd, from, n)
SICK(ssize_t, pwrite, (int fd, const void *from, size_t n, off_t at), TEAR_ONE, fd, from, n, at)
SICK(ssize_t, pwrite64, (int fd, const void *from, size_t n, off64_t at), TEAR_ONE, fd, from, n, at)
SICK(ssize_t, pwritev, (int fd, const struct iovec *from, int n, off_t at), TEAR_MANY,
     fd, from, n, at)
SICK(ssize_t, pwritev64, (int fd, const struct iovec *from, int n, off64_t at), TEAR_MANY,
     fd, from, n, at)
SICK(int, fsync, (int fd), , fd)
SICK(int, fdatasync, (int fd), , fd)
