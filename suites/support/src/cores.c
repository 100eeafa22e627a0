/* Reports to one process that it may run on CORES processors, which is set at compile time. */
#define _GNU_SOURCE
#include <sched.h>
#include <string.h>

#ifndef CORES
#define CORES 1
#endif

int sched_getaffinity(pid_t, size_t bytes, cpu_set_t *allowed) {
  memset(allowed, 0, bytes);
  for (size_t core = 0; core < CORES; core++) {
    CPU_SET_S(core, bytes, allowed);
  }
  return 0;
}
