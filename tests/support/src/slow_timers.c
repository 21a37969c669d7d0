/*
 * Preloaded into a node (LD_PRELOAD), this makes CLOCK_MONOTONIC run at a tenth of its speed, so that each of the node's
 * timeouts lasts ten times as long. The wall clock, CPU time and the allocator's coarse clock are unchanged.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SLOWDOWN 10
#define SECOND_NS 1000000000
/* The wall clock passed this in 2001, and no machine has been up for so long. */
#define WALL_CLOCK_SECONDS_MIN 1000000000

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static long (*real_syscall)(long, ...);

static int64_t to_ns(const struct timespec *time) {
    return (int64_t)time->tv_sec * SECOND_NS + time->tv_nsec;
}

static struct timespec from_ns(int64_t ns) {
    return (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!real_clock_gettime) real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real_clock_gettime(clock, now);
    if (result == 0 && clock == CLOCK_MONOTONIC) *now = from_ns(to_ns(now) / SLOWDOWN);
    return result;
}

/* Rust's timed waits pass an absolute deadline to the kernel. Left in slow time, it would be in the past, and they would spin. */
long syscall(long number, ...) {
    if (!real_syscall) real_syscall = dlsym(RTLD_NEXT, "syscall");
    long args[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) args[index] = va_arg(list, long);
    va_end(list);

    struct timespec deadline;
    if (number == SYS_futex && ((int)args[1] & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET && args[3]) {
        const struct timespec *slow = (const struct timespec *)args[3];
        int64_t ns = (int64_t)slow->tv_nsec * SLOWDOWN;
        deadline = (struct timespec){slow->tv_sec * SLOWDOWN + ns / SECOND_NS, ns % SECOND_NS};
        args[3] = (long)&deadline;
    }
    return real_syscall(number, args[0], args[1], args[2], args[3], args[4], args[5]);
}

/*
 * jemalloc's background thread takes its deadline from the slow clock too. It would spin, and a test would count that as the
 * node's work. Its waits keep their length, so that freed memory returns to the system as soon as in any other node.
 */
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    /* No function tells the clock of a condition variable. */
    if (deadline->tv_sec >= WALL_CLOCK_SECONDS_MIN) return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, deadline);

    struct timespec slow_now;
    clock_gettime(CLOCK_MONOTONIC, &slow_now);
    int64_t wait_ns = to_ns(deadline) - to_ns(&slow_now);
    struct timespec real_deadline = from_ns(to_ns(&slow_now) * SLOWDOWN + wait_ns);
    return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, &real_deadline);
}
