// Preloaded into a node: its wall clock is wrong by the seconds in a file, which is read at every look at the clock. A line break after
// the number says that the node has looked.
//
// It allocates nothing and looks up no symbol, since the allocator of a node asks for the time while it starts itself. The clocks that
// only go forward are left alone.

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static long wrong_by(void) {
  const char *path = getenv("MUSTER_TEST_CLOCK");
  const int error = errno;
  char text[24] = "";
  const int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
  if (file >= 0) {
    const ssize_t length = read(file, text, sizeof text - 1);
    text[length > 0 ? length : 0] = 0;
    if (length > 0 && text[length - 1] != '\n' && write(file, "\n", 1) < 0) {
      // Then this jump does not count.
    }
    close(file);
  }
  errno = error;
  return strtol(text, NULL, 10);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  const int failed = syscall(SYS_clock_gettime, clock, now);
  if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += wrong_by();
  return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  (void)zone;
  struct timespec precise;
  const int failed = clock_gettime(CLOCK_REALTIME, &precise);
  if (!failed) *now = (struct timeval){precise.tv_sec, precise.tv_nsec / 1000};
  return failed;
}

time_t time(time_t *now) {
  struct timespec precise;
  const time_t seconds = clock_gettime(CLOCK_REALTIME, &precise) ? -1 : precise.tv_sec;
  if (now) *now = seconds;
  return seconds;
}
