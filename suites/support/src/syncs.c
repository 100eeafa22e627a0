// Runs PROGRAM, and delays each of its syncs by the number of milliseconds in DATA_DIR.delay.
//
// A seccomp filter reports fsync and fdatasync to a child process, which lets each call continue
// when it has waited long enough. The file is read again during the wait, so a stall can be ended.
// A name after the number limits the delay to that subdirectory. A sync that waits there creates
// the file DATA_DIR.delayed.
// If BYTES_PER_US is not 0, the syncs in DATA_DIR also wait for a modeled disk of that bandwidth.
// Unlike a preloaded library, this also works for Go programs and static binaries.

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The benchmark defines this as the path of a server.
#ifndef PROGRAM
#define PROGRAM "quorate"
#endif
#ifndef BYTES_PER_US
#define BYTES_PER_US 0
#endif

// Each thread delays one call at a time.
constexpr int THREADS = 8;
constexpr int STEP_MS = 10;
constexpr int LATENCY_US = 1000;
constexpr int THREAD_IDS = 1 << 22;

static int listener;
static const char *data_dir = "";
static char delay_path[4096];
static char delayed_path[4096];

// Returns whether the file that a call syncs has a path with this prefix.
static bool is_below(const struct seccomp_notif *call, const char *prefix) {
    char link[64], path[4096] = {};
    snprintf(link, sizeof link, "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
    return readlink(link, path, sizeof path - 1) >= 0 && strstr(path, prefix) == path;
}

static long delay_ms(const struct seccomp_notif *call) {
    long ms = 0;
    char name[64], directory[4096];
    FILE *file = fopen(delay_path, "r");
    if (file == nullptr) return 0;
    int fields = fscanf(file, "%ld %63s", &ms, name);
    fclose(file);
    if (fields < 2) return ms;
    snprintf(directory, sizeof directory, "%s/%s/", data_dir, name);
    if (!is_below(call, directory)) return 0;
    close(creat(delayed_path, 0600));
    return ms;
}

// Returns how many bytes a thread has written to files since the previous call.
static long newly_written(unsigned thread) {
    static long written[THREAD_IDS];
    char path[64];
    long before = written[thread];
    snprintf(path, sizeof path, "/proc/%u/task/%u/io", thread, thread);
    FILE *file = fopen(path, "r");
    if (file == nullptr) return 0;
    if (fscanf(file, "rchar: %*d wchar: %ld", &written[thread]) != 1) written[thread] = before;
    fclose(file);
    return written[thread] > before ? written[thread] - before : 0;
}

// Waits until a disk with one queue has written what this thread and the threads before it wrote.
static void wait_for_disk(const struct seccomp_notif *call, long bytes_per_us) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static long idle_us;
    long bytes = newly_written(call->pid);
    if (!is_below(call, data_dir)) return;
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long now_us = now.tv_sec * 1000000 + now.tv_nsec / 1000;
    pthread_mutex_lock(&lock);
    idle_us = (idle_us > now_us ? idle_us : now_us) + bytes / bytes_per_us;
    long queued_us = idle_us - now_us;
    pthread_mutex_unlock(&lock);
    usleep(queued_us + LATENCY_US);
}

static void *supervise(void *) {
    for (;;) {
        struct seccomp_notif call = {};
        // These calls fail if the waiting thread was interrupted. It then repeats its sync.
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) continue;
        for (long waited_ms = 0; waited_ms < delay_ms(&call); waited_ms += STEP_MS) {
            usleep(1000 * STEP_MS);
        }
        if (BYTES_PER_US > 0) wait_for_disk(&call, BYTES_PER_US);
        struct seccomp_notif_resp go_on = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &go_on);
    }
    unreachable();
}

int main(int argc, char **argv) {
    for (int at = 1; at < argc; at++) {
        if (strncmp(argv[at], "--data-dir=", 11) == 0) data_dir = argv[at] + 11;
    }
    snprintf(delay_path, sizeof delay_path, "%s.delay", data_dir);
    snprintf(delayed_path, sizeof delayed_path, "%s.delayed", data_dir);
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
    if (listener < 0) err(1, "cannot install the seccomp filter");
    pid_t child = fork();
    if (child < 0) err(1, "cannot start the supervisor");
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        pthread_t thread;
        for (int count = 1; count < THREADS; count++) pthread_create(&thread, nullptr, supervise, nullptr);
        supervise(nullptr);
    }
    argv[0] = PROGRAM;
    execv(PROGRAM, argv);
    err(1, "cannot start %s", PROGRAM);
}
