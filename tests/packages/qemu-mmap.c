/* Preloaded into an emulated program, so that a file map behaves as it does on Linux.
 *
 * QEMU first maps the same length of anonymous memory, which fails beyond the machine's RAM. With pages larger than
 * the host's, it also cuts the map off at the end of the file, so pages that LMDB appends later cannot be read. */
#define _GNU_SOURCE
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

void *mmap(void *address, size_t length, int protection, int flags, int file, off_t offset) {
    struct stat before;
    off_t end = offset + (off_t)length;
    int is_extended = file >= 0 && fstat(file, &before) == 0 && before.st_size < end && ftruncate(file, end) == 0;
    void *map = (void *)syscall(SYS_mmap, address, length, protection, flags | MAP_NORESERVE, file, offset);
    return is_extended && ftruncate(file, before.st_size) != 0 ? MAP_FAILED : map;
}
