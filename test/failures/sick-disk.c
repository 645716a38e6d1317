/*
 * A library for LD_PRELOAD that makes a process's disk slow, or hang. Unlike dm-delay, it needs
 * neither root nor a kernel module, and leaves nothing behind.
 *
 * Each write or flush of a regular file waits for as many milliseconds as the file $SICK_DISK has
 * bytes. Truncating that file also releases the calls that are waiting. Reads are not delayed.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { step_ms = 20 };

static void delay(int fd)
{
	const char *control = getenv("SICK_DISK");
	struct stat file;
	if (control == NULL || fstat(fd, &file) != 0 || !S_ISREG(file.st_mode))
		return;
	for (off_t ms = 0; stat(control, &file) == 0 && ms < file.st_size; ms += step_ms)
		usleep(step_ms * 1000);
}

#define DELAYED(type, name, parameters, ...)             \
	type name parameters                             \
	{                                                \
		static type(*real) parameters;           \
		if (real == NULL)                        \
			real = dlsym(RTLD_NEXT, #name);  \
		delay(fd);                               \
		return real(__VA_ARGS__);                \
	}

DELAYED(ssize_t, write, (int fd, const void *from, size_t n), fd, from, n)
DELAYED(ssize_t, pwrite, (int fd, const void *from, size_t n, off_t at), fd, from, n, at)
DELAYED(ssize_t, pwrite64, (int fd, const void *from, size_t n, off64_t at), fd, from, n, at)
DELAYED(ssize_t, pwritev, (int fd, const struct iovec *from, int n, off_t at), fd, from, n, at)
DELAYED(ssize_t, pwritev64, (int fd, const struct iovec *from, int n, off64_t at), fd, from, n, at)
DELAYED(int, fsync, (int fd), fd)
DELAYED(int, fdatasync, (int fd), fd)
