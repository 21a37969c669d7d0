/* An emulated link between two network namespaces. It needs no netem in the kernel.
 *
 *     link NAMESPACE_FILE NAMESPACE_FILE RTT_MS MBIT_PER_S QUEUE_MS LOSS_PERCENT SEED
 *
 * Each namespace gets a tun device "far", and each direction has its own drop-tail queue. The program prints a line when
 * the devices exist, and exits at the end of its standard input.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <math.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { SLOTS = 16384, MTU = 1500, BATCH = 256, WAIT_MS_MAX = 999 };

struct packet {
    double due_ms;
    int size;
    unsigned char data[MTU];
};

struct direction {
    int from, to;
    struct packet ring[SLOTS];
    unsigned head, tail;
    double busy_until_ms;
};

static struct direction down, up;
static double rtt_ms, mbit_per_s, queue_ms, loss_percent;

static double now_ms(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

static int open_device(const char *namespace) {
    if (setns(open(namespace, O_RDONLY), CLONE_NEWNET)) err(1, "%s", namespace);

    struct ifreq request = {.ifr_name = "far", .ifr_flags = IFF_TUN | IFF_NO_PI};
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request)) err(1, "/dev/net/tun");
    return device;
}

/* Queues or drops the packets that have arrived. */
static void receive(struct direction *way) {
    struct packet packet;
    for (int count = 0; count < BATCH && (packet.size = read(way->from, packet.data, MTU)) > 0; count++) {
        double now = now_ms();
        int is_full = way->busy_until_ms - now > queue_ms || way->tail - way->head == SLOTS;
        if (drand48() * 100 < loss_percent || is_full) continue;

        way->busy_until_ms = fmax(way->busy_until_ms, now) + packet.size * 8 / (mbit_per_s * 1e3);
        packet.due_ms = way->busy_until_ms + rtt_ms / 2;
        way->ring[way->tail++ % SLOTS] = packet;
    }
}

/* Delivers the packets that are due, and returns the milliseconds until the next one is. */
static double deliver(struct direction *way) {
    for (double now = now_ms(); way->head != way->tail; way->head++) {
        struct packet *packet = &way->ring[way->head % SLOTS];
        if (packet->due_ms > now) return fmin(packet->due_ms - now, WAIT_MS_MAX);

        /* A device that is still down loses the packet. */
        if (write(way->to, packet->data, packet->size) < 0) continue;
    }
    return WAIT_MS_MAX;
}

int main(int count, char **arguments) {
    if (count != 8) errx(2, "usage: link NAMESPACE_FILE NAMESPACE_FILE RTT_MS MBIT_PER_S QUEUE_MS LOSS_PERCENT SEED");
    down.from = up.to = open_device(arguments[1]);
    down.to = up.from = open_device(arguments[2]);
    rtt_ms = atof(arguments[3]);
    mbit_per_s = atof(arguments[4]);
    queue_ms = atof(arguments[5]);
    loss_percent = atof(arguments[6]);
    srand48(atol(arguments[7]));

    /* A busy browser must not delay the packets. */
    setpriority(PRIO_PROCESS, 0, -19);
    dprintf(STDOUT_FILENO, "ready\n");

    struct pollfd files[] = {{STDIN_FILENO, POLLIN, 0}, {down.from, POLLIN, 0}, {up.from, POLLIN, 0}};
    while (!files[0].revents) {
        double wait_ms = fmax(0.5, fmin(deliver(&down), deliver(&up)));
        ppoll(files, 3, &(struct timespec){0, wait_ms * 1e6}, NULL);
        if (files[1].revents) receive(&down);
        if (files[2].revents) receive(&up);
    }
}
