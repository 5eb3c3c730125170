/* A library for LD_PRELOAD that counts, delays and fails the writes and flushes below DISK_FOLDER.
 * The test steers it through the file DISK_CONTROL, which both map; see kit.py. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define BLOCK 4096

enum { NONE, KILL, FULL, WRITE, FLUSH };

static struct {
    _Atomic long fault, after, times, struck, flush_ms, flushing, flushes, loops, loop_flushes, writers;
} *disk;
static const char *folder;
static __thread int is_loop, is_writer;

/* A forked sidecar calls this again, with its own variables. */
__attribute__((constructor)) void watch_disk(void) {
    int fd = open(getenv("DISK_CONTROL"), O_RDWR);
    disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    folder = getenv("DISK_FOLDER");
}

/* Also counts the threads that change a database or its log, or flush a database. */
static int is_watched(int fd, int flushes) {
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (!folder || readlink(link, path, sizeof path - 1) < 0 || strncmp(path, folder, strlen(folder))) return 0;
    if (flushes && strstr(path, "-wal")) return 1;
    if (!is_writer && strstr(path, ".sqlite") && !strstr(path, "-shm")) disk->writers += is_writer = 1;
    return 1;
}

static int strikes(int fault) {
    if (disk->fault != fault || disk->after-- > 0 || disk->times-- <= 0) return 0;
    disk->struck++;
    errno = fault == FULL ? ENOSPC : EIO;
    return 1;
}

/* A write that fails or is killed leaves its first half. A full disk still fills the blocks that a file has. */
static ssize_t put(int fd, const void *data, size_t size, off64_t at) {
    int is_killed = 0, has_failed = 0;
    struct stat64 file;
    if (is_watched(fd, 0) && !fstat64(fd, &file)) {
        off64_t room = (file.st_size + BLOCK - 1) / BLOCK * BLOCK - (at < 0 ? lseek64(fd, 0, SEEK_CUR) : at);
        if (room < (off64_t)size && strikes(FULL)) {
            if (room <= 0) return -1;
            size = room;
        }
        if ((is_killed = strikes(KILL)) || (has_failed = strikes(WRITE))) size /= 2;
    }
    ssize_t done = at < 0 ? REAL(write)(fd, data, size) : REAL(pwrite64)(fd, data, size, at);
    if (is_killed) raise(SIGKILL);
    if (has_failed) errno = EIO;
    return has_failed ? -1 : done;
}

/* No test cuts the power, so nothing needs to reach the real disk. */
static int flush(int fd) {
    disk->loop_flushes += is_loop;
    if (!is_watched(fd, 1)) return 0;
    disk->flushes++;
    disk->flushing++;
    for (long ms = 0; ms < disk->flush_ms; ms += 4) usleep(4000);
    disk->flushing--;
    if (strikes(KILL)) raise(SIGKILL);
    return -strikes(FLUSH);
}

ssize_t write(int fd, const void *data, size_t size) { return put(fd, data, size, -1); }
ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { return put(fd, data, size, at); }
ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) { return put(fd, data, size, at); }
int fsync(int fd) { return flush(fd); }
int fdatasync(int fd) { return flush(fd); }

int epoll_wait(int fd, struct epoll_event *events, int most, int timeout_ms) {
    if (!is_loop) disk->loops += is_loop = 1;
    return REAL(epoll_wait)(fd, events, most, timeout_ms);
}
