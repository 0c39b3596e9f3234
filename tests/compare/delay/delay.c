// Delays packets and syncs by fractions of a millisecond, for `make compare ARGS=--zones`.
//
//   delay packets MICROSECONDS...   creates a TUN device for each argument: site1, site2 and so on. The last byte of an
//                                   IPv4 address selects the device. A packet takes the longer of the delays of its two
//                                   devices. Prints "ready", and starts after a line of input.
//   delay syncs FILE COMMAND...     becomes COMMAND, whose fsync and fdatasync calls store nothing and take as many
//                                   microseconds as FILE says at that moment.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/if_tun.h>
#include <linux/seccomp.h>
#include <linux/virtio_net.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
  SITES_MAX = 8,
  IP_HEADER_AT = sizeof(struct virtio_net_hdr),
  DESTINATION_AT = IP_HEADER_AT + 19,
  PACKET_BYTES_MAX = IP_HEADER_AT + (64 << 10),
};

// A packet for a device, or the id of a sync. TCP's windows and the number of threads bound how many are held.
typedef struct Held {
  struct Held *next;
  int64_t due_us;
  uint64_t target;
  ssize_t bytes;
  char packet[PACKET_BYTES_MAX];
} Held;

// The items of a queue have the same delay, so the first is due first.
typedef struct {
  Held *first, *last;
} Queue;

static Queue queues[SITES_MAX];
// Reused, because page faults would cost more than the copies.
static Held *spare;

static int64_t now_us(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * INT64_C(1000000) + time.tv_nsec / 1000;
}

// The item that the next call of `hold` queues.
static Held *next_item(void) {
  if (!spare && !(spare = calloc(1, sizeof *spare))) err(1, "calloc");
  return spare;
}

static void hold(Queue *queue, uint64_t target, int64_t delay_us) {
  Held *item = next_item();
  spare = item->next;
  item->next = NULL;
  item->target = target;
  item->due_us = now_us() + delay_us;
  *(queue->first ? &queue->last->next : &queue->first) = item;
  queue->last = item;
}

// Calls `receive` for each readable file, and `release` for each item that is due.
static void serve(struct pollfd *files, int count, void (*receive)(int), void (*release)(Held *)) {
  // A real network or disk does not wait for a busy processor.
  if (sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1})) warn("delays will grow under load");
  for (;;) {
    int64_t wake_us = now_us() + 500000;
    for (Queue *queue = queues; queue < queues + count; queue++) {
      for (Held *item; (item = queue->first) && item->due_us <= now_us(); spare = item) {
        release(item);
        queue->first = item->next;
        item->next = spare;
      }
      if (queue->first && queue->first->due_us < wake_us) wake_us = queue->first->due_us;
    }
    int64_t left_us = wake_us - now_us();
    if (ppoll(files, count, &(struct timespec){0, left_us > 0 ? left_us * 1000 : 0}, NULL) < 0) err(1, "ppoll");
    for (int i = 0; i < count; i++) {
      if (files[i].revents & ~POLLIN) errx(1, "a device or the server is gone");
      if (files[i].revents) receive(i);
    }
  }
}

// --- packets ---

static struct pollfd devices[SITES_MAX];
static int delays_us[SITES_MAX], site_count;

static void receive_packet(int from) {
  Held *item = next_item();
  item->bytes = read(devices[from].fd, item->packet, sizeof item->packet);
  if (item->bytes <= DESTINATION_AT || item->packet[IP_HEADER_AT] >> 4 != 4) return;
  int to = item->packet[DESTINATION_AT] - 1;
  if (to < 0 || to >= site_count) return;
  int slower = delays_us[from] > delays_us[to] ? from : to;
  hold(&queues[slower], to, delays_us[slower]);
}

static void release_packet(Held *item) {
  if (write(devices[item->target].fd, item->packet, item->bytes) < 0) warn("a packet is lost");
}

static void delay_packets(char **delays) {
  for (; delays[site_count]; site_count++) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    snprintf(request.ifr_name, IFNAMSIZ, "site%d", site_count + 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    // With these offloads, the kernel passes up to 64 KiB at once and computes no checksums.
    if (device < 0 || ioctl(device, TUNSETIFF, &request) || ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4))
      err(1, "cannot create a TUN device");
    devices[site_count] = (struct pollfd){.fd = device, .events = POLLIN};
    delays_us[site_count] = atoi(delays[site_count]);
  }
  puts("ready");
  fflush(stdout);
  // Polling a device fails while it is being moved to its namespace.
  getchar();
  serve(devices, site_count, receive_packet, release_packet);
}

// --- syncs ---

static int listener, delay_file;

static void receive_sync(int queue) {
  struct seccomp_notif call = {0};
  char delay[16] = {0};
  if (pread(delay_file, delay, sizeof delay - 1, 0) < 0) err(1, "cannot read the delay");
  // This and the response fail if a signal has interrupted the call.
  if (!ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) hold(&queues[queue], call.id, atoi(delay));
}

static void release_sync(Held *item) {
  ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &(struct seccomp_notif_resp){.id = item->target});
}

// LD_PRELOAD would miss system calls that bypass the C library, as those of Thalweg's log do.
static void delay_syncs(const char *path, char **command) {
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
  };
  struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
  if ((delay_file = open(path, O_RDONLY | O_CLOEXEC)) < 0) err(1, "%s", path);
  listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
  if (listener < 0) err(1, "cannot intercept syncs");
  // The command keeps this process id, by which the driver measures and stops it.
  pid_t child = fork();
  if (child > 0) execvp(command[0], command);
  if (child != 0) err(1, "cannot start %s", command[0]);
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  serve(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, receive_sync, release_sync);
}

int main(int count, char **words) {
  if (count > 2 && count <= 2 + SITES_MAX && !strcmp(words[1], "packets")) delay_packets(words + 2);
  if (count > 3 && !strcmp(words[1], "syncs")) delay_syncs(words[2], words + 3);
  errx(2, "see the top of delay.c for the arguments");
}
