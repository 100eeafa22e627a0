// Runs PROGRAM, and delays each of its syncs by the number of milliseconds in DATA_DIR.delay.
//
// A seccomp filter reports fsync and fdatasync to a child process, which lets each call continue
// when it has waited long enough. The file is read again during the wait, so a stall can be ended.
// Unlike a preloaded library, this also works for Go programs and static binaries.

#define _GNU_SOURCE
#include <err.h>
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
#include <unistd.h>

// The benchmark defines this as the path of a server.
#ifndef PROGRAM
#define PROGRAM "quorate"
#endif

// Each thread delays one call at a time.
enum { THREADS = 8, STEP_MS = 10 };

static int listener;
static char delay_path[4096];

static long delay_ms(void) {
    long ms = 0;
    FILE *file = fopen(delay_path, "r");
    if (file != NULL) {
        if (fscanf(file, "%ld", &ms) != 1) ms = 0;
        fclose(file);
    }
    return ms;
}

static void *supervise(void *unused) {
    for (;;) {
        struct seccomp_notif call = {0};
        // These calls fail if the waiting thread was interrupted. It then repeats its sync.
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) continue;
        for (long waited_ms = 0; waited_ms < delay_ms(); waited_ms += STEP_MS) usleep(1000 * STEP_MS);
        struct seccomp_notif_resp go_on = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &go_on);
    }
    return unused;
}

int main(int argc, char **argv) {
    for (int at = 1; at < argc; at++) {
        if (strncmp(argv[at], "--data-dir=", 11) == 0)
            snprintf(delay_path, sizeof delay_path, "%s.delay", argv[at] + 11);
    }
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
        for (int count = 1; count < THREADS; count++) pthread_create(&thread, NULL, supervise, NULL);
        supervise(NULL);
    }
    argv[0] = PROGRAM;
    execv(PROGRAM, argv);
    err(1, "cannot start %s", PROGRAM);
}
