/* Shifts the wall clock of one process by the seconds in the file that $CLOCK_SHIFT names. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = (int)syscall(SYS_clock_gettime, clock, time);
  const char *path = clock == CLOCK_REALTIME ? getenv("CLOCK_SHIFT") : nullptr;
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  if (file >= 0) {
    char seconds[32] = {};
    if (read(file, seconds, sizeof seconds - 1) > 0) {
      time->tv_sec += atol(seconds);
    }
    close(file);
  }
  return result;
}
