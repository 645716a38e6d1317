/*
 * A disk in memory that is as slow as a real one, for a loop device: `disk-model FOLDER BYTES`.
 * It mounts FOLDER by FUSE, and ends when that is unmounted.
 *
 * FOLDER/disk holds the bytes. FOLDER/control takes a `struct timing` and gives a `struct counts`,
 * both as they lie in memory. hardware.ts explains the timing.
 */
#define FUSE_USE_VERSION 34
#define _GNU_SOURCE
#include <errno.h>
#include <fuse_lowlevel.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>

enum { disk_inode = 2, control_inode = 3 };
/* The write cache holds this many commands. A further one waits until the oldest is stored. */
enum { cached_writes_max = 32 };
/* The disk follows a few sequential streams. A command near the end of one needs no seek. */
enum { stream_count = 4, near_bytes = 128 * 1024 };
enum { replies_max = 4096 };
static const double mib = 1024 * 1024, forever_s = 1e9;

static struct timing {
  double command_us, seek_us, read_mib_us, write_mib_us, flush_us, read_wait_us, write_wait_us;
} timing;
static struct counts {
  double read_bytes, written_bytes, flushes, busy_us, seeks;
} counts;

static char *medium;
static size_t medium_bytes;
static double idle_at_us;
static bool is_cache_dirty;
static double stored_at_us[cached_writes_max];
static off_t stream_ends[stream_count];

/* Replies that are not due yet. */
static struct reply {
  fuse_req_t request;
  enum { reply_data, reply_written, reply_flushed } kind;
  off_t offset;
  size_t length;
  double due_us;
} replies[replies_max];
static int reply_count;

static double now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return 1e6 * now.tv_sec + now.tv_nsec / 1e3;
}

/* The disk does one thing at a time. Returns when it will have done this one. */
static double queue_work(double work_us) {
  double now = now_us();
  counts.busy_us += work_us;
  idle_at_us = (idle_at_us > now ? idle_at_us : now) + work_us;
  return idle_at_us;
}

static double seek_us(off_t offset, size_t length) {
  static unsigned oldest;
  for (int stream = 0; stream < stream_count; stream++) {
    if (labs(stream_ends[stream] - offset) > near_bytes) continue;
    stream_ends[stream] = offset + length;
    return 0;
  }
  stream_ends[oldest++ % stream_count] = offset + length;
  if (timing.seek_us > 0) counts.seeks++;
  return timing.seek_us;
}

static double queue_transfer(off_t offset, size_t length, double mib_us) {
  return queue_work(timing.command_us + seek_us(offset, length) + mib_us * length / mib);
}

static void reply_later(struct reply reply) {
  if (reply_count == replies_max) abort();
  replies[reply_count++] = reply;
}

/* Returns the time until the next reply is due. */
static double send_due_replies(void) {
  double now = now_us(), next_us = now + 999999;
  int kept = 0;
  for (int at = 0; at < reply_count; at++) {
    struct reply reply = replies[at];
    if (reply.due_us > now) {
      replies[kept++] = reply;
      if (reply.due_us < next_us) next_us = reply.due_us;
    } else if (reply.kind == reply_data) {
      fuse_reply_buf(reply.request, medium + reply.offset, reply.length);
    } else if (reply.kind == reply_written) {
      fuse_reply_write(reply.request, reply.length);
    } else {
      fuse_reply_err(reply.request, 0);
    }
  }
  reply_count = kept;
  now = now_us();
  return next_us > now ? next_us - now : 0;
}

static void read_file(fuse_req_t request, fuse_ino_t inode, size_t length, off_t offset,
                      struct fuse_file_info *file) {
  if (inode == control_inode) {
    fuse_reply_buf(request, (char *)&counts, offset == 0 ? sizeof counts : 0);
  } else if (offset + length > medium_bytes) {
    fuse_reply_err(request, EIO);
  } else {
    counts.read_bytes += length;
    double due_us = queue_transfer(offset, length, timing.read_mib_us) + timing.read_wait_us;
    reply_later((struct reply){request, reply_data, offset, length, due_us});
  }
}

static void write_disk(fuse_req_t request, const char *bytes, size_t length, off_t offset) {
  static unsigned oldest;
  memcpy(medium + offset, bytes, length);
  counts.written_bytes += length;
  is_cache_dirty = true;
  double *entry = &stored_at_us[oldest++ % cached_writes_max];
  double due_us = *entry;
  *entry = queue_transfer(offset, length, timing.write_mib_us);
  if (timing.write_wait_us > 0) due_us = *entry + timing.write_wait_us;
  reply_later((struct reply){request, reply_written, offset, length, due_us});
}

static void write_file(fuse_req_t request, fuse_ino_t inode, const char *bytes, size_t length,
                       off_t offset, struct fuse_file_info *file) {
  if (inode == control_inode && length == sizeof timing) {
    memcpy(&timing, bytes, length);
    fuse_reply_write(request, length);
  } else if (inode == disk_inode && offset + length <= medium_bytes) {
    write_disk(request, bytes, length, offset);
  } else {
    fuse_reply_err(request, EIO);
  }
}

/* Flushing an empty cache takes no time, and is not counted. */
static void flush_disk(fuse_req_t request, fuse_ino_t inode, int is_data_only,
                       struct fuse_file_info *file) {
  double due_us = 0;
  if (is_cache_dirty) {
    counts.flushes++;
    if (timing.write_wait_us == 0) due_us = queue_work(timing.flush_us);
    /* The platter turns on meanwhile, so every stream must seek again. */
    for (int stream = 0; stream < stream_count; stream++) stream_ends[stream] = -2 * near_bytes;
  }
  is_cache_dirty = false;
  reply_later((struct reply){request, reply_flushed, 0, 0, due_us});
}

static struct stat attributes_of(fuse_ino_t inode) {
  return (struct stat){
      .st_ino = inode,
      .st_mode = inode == FUSE_ROOT_ID ? S_IFDIR | 0700 : S_IFREG | 0600,
      .st_nlink = 1,
      .st_size = inode == disk_inode ? medium_bytes : 0,
  };
}

static void look_up(fuse_req_t request, fuse_ino_t folder, const char *name) {
  struct fuse_entry_param entry = {.attr_timeout = forever_s};
  if (strcmp(name, "disk") == 0) entry.ino = disk_inode;
  if (strcmp(name, "control") == 0) entry.ino = control_inode;
  entry.attr = attributes_of(entry.ino);
  fuse_reply_entry(request, &entry);
}

static void get_attributes(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
  struct stat attributes = attributes_of(inode);
  fuse_reply_attr(request, &attributes, forever_s);
}

static void open_file(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
  file->direct_io = true;
  fuse_reply_open(request, file);
}

static void allow_deep_queue(void *unused, struct fuse_conn_info *connection) {
  connection->max_background = connection->congestion_threshold = 512;
}

int main(int word_count, char **words) {
  if (word_count != 3) return 2;
  medium_bytes = atol(words[2]);
  int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
  medium = mmap(NULL, medium_bytes, PROT_READ | PROT_WRITE, flags, -1, 0);
  const struct fuse_lowlevel_ops operations = {
      .init = allow_deep_queue, .lookup = look_up,   .getattr = get_attributes, .open = open_file,
      .read = read_file,        .write = write_file, .fsync = flush_disk,
  };
  struct fuse_args none = FUSE_ARGS_INIT(1, words);
  struct fuse_session *session = fuse_session_new(&none, &operations, sizeof operations, NULL);
  if (medium == MAP_FAILED || !session || fuse_session_mount(session, words[1]) != 0) return 1;
  /* A signal to the whole bench must not take the disk away under its file system. */
  signal(SIGINT, SIG_IGN);
  signal(SIGTERM, SIG_IGN);
  signal(SIGHUP, SIG_IGN);
  /* By default, Linux may prolong each wait by 50 us. */
  prctl(PR_SET_TIMERSLACK, 1000);
  struct pollfd kernel = {fuse_session_fd(session), POLLIN};
  struct fuse_buf message = {0};
  for (;;) {
    struct timespec wait = {0, 1000 * send_due_replies()};
    if (ppoll(&kernel, 1, &wait, NULL) <= 0) continue;
    if (fuse_session_receive_buf(session, &message) <= 0) return 0;
    fuse_session_process_buf(session, &message);
  }
}
