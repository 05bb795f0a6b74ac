// Puts the heap of a .NET process on transparent huge pages. The scripts preload this library into the compilers and
// the in-process tests, which otherwise spend much of their time on TLB misses. It is never part of the product.
//
// The runtime reserves one large range for its heap, and makes it accessible 64 KiB at a time. The kernel uses a huge
// page only if all of its 2 MiB are accessible at the first touch, so this library makes the whole range accessible
// from the start. Memory is still allocated only when it is touched. See docs/experiments/041.
#define _GNU_SOURCE
#include <stdbool.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

// The runtime reserves at least twice the physical memory. Node.js, which the build also starts, reserves up to 10 GiB
// for WebAssembly, and relies on that range being inaccessible.
static const size_t MIN_HEAP_BYTES = (size_t)12 << 30;

static char *heap_start;
static char *heap_end;

static bool is_in_heap(const char *address) {
    return address >= heap_start && address < heap_end;
}

// If the kernel does not allow that much overcommitment, the runtime gets the ordinary reservation that it asked for.
static void *reserve_heap(size_t length, int flags) {
    char *heap = (char *)syscall(SYS_mmap, NULL, length, PROT_READ | PROT_WRITE, flags | MAP_NORESERVE, -1, 0L);
    if (heap == MAP_FAILED) {
        return (void *)syscall(SYS_mmap, NULL, length, PROT_NONE, flags, -1, 0L);
    }

    heap_start = heap;
    heap_end = heap + length;
    syscall(SYS_madvise, heap, length, MADV_HUGEPAGE);
    syscall(SYS_madvise, heap, length, MADV_DONTDUMP);
    return heap;
}

void *mmap(void *address, size_t length, int protection, int flags, int file, off_t offset) {
    bool is_reservation = protection == PROT_NONE && (flags & MAP_ANONYMOUS);
    if (is_reservation && address == NULL && length >= MIN_HEAP_BYTES && heap_start == NULL) {
        return reserve_heap(length, flags);
    }

    // The runtime frees memory by reserving it again. This frees it too, but leaves the range in one piece.
    if (is_reservation && (flags & MAP_FIXED) && is_in_heap(address)) {
        return syscall(SYS_madvise, address, length, MADV_DONTNEED) == 0 ? address : MAP_FAILED;
    }

    return (void *)syscall(SYS_mmap, address, length, protection, flags, file, offset);
}

void *mmap64(void *address, size_t length, int protection, int flags, int file, off64_t offset) {
    return mmap(address, length, protection, flags, file, offset);
}

// The runtime marks the used parts of its heap for core dumps, which would also split the range.
int madvise(void *address, size_t length, int advice) {
    if (advice == MADV_DODUMP && is_in_heap(address)) {
        return 0;
    }

    return syscall(SYS_madvise, address, length, advice);
}
