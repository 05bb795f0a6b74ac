// The guest of 'scripts/soak vms'. It is a Multiboot kernel of its own, because Linux does not boot in useful time under two levels of
// emulation. Write N fills one of 256 blocks with the number N, so the content proves how far the writes have come. Each is reported on
// the serial port once it has been flushed. Source: "Virtual I/O Device (VIRTIO) Version 1.1", the legacy PCI interface and block devices.
#include <stdint.h>

enum { READ = 0, WRITE = 1, FLUSH = 4, BLOCKS = 256, WORDS = 1024, QUEUE = 256, SERIAL = 0x3f8 };

__asm__(".text; .align 4; .long 0x1badb002, 0, -0x1badb002; .globl _start; _start: mov $0x90000, %esp; call run");

static volatile struct {
    struct { uint64_t address; uint32_t length; uint16_t flags, next; } descriptors[QUEUE];
    uint16_t available_flags, available, available_ring[QUEUE];
    _Alignas(4096) uint16_t used_flags;
    uint16_t used;
} queue;
static volatile uint32_t block[WORDS];
static uint16_t device;

#define OUT(type, port, value) __asm__ volatile("out %0, %1" : : "a"((type)(value)), "d"((uint16_t)(port)) : "memory")
static uint32_t in(uint16_t port) { uint32_t value; __asm__ volatile("in %1, %0" : "=a"(value) : "d"(port)); return value; }
static void print(const char *text) { while (*text) OUT(uint8_t, SERIAL, *text++); }
static void print_number(uint32_t n) { if (n > 9) print_number(n / 10); OUT(uint8_t, SERIAL, '0' + n % 10); }
static void report(const char *word, uint32_t n) { print(word); print(" "); print_number(n); print("\n"); }
static void require(int condition, const char *failure, uint32_t n) { if (!condition) for (report(failure, n);;) __asm__("hlt"); }
static uint32_t read_pci(int slot, int offset) { OUT(uint32_t, 0xcf8, 1u << 31 | slot << 11 | offset); return in(0xcfc); }

// A change of CR0 flushes the emulator's TLB. Without that, QEMU before 9.0 misses writes to memory during a migration.
static void flush_tlb(void) { __asm__ volatile("mov %%cr0, %%eax; xor $0x10000, %%eax; mov %%eax, %%cr0" : : : "eax", "memory"); }

static void describe(int i, volatile void *address, uint32_t length, int is_written, int next) {
    queue.descriptors[i].address = (uintptr_t)address, queue.descriptors[i].length = length;
    queue.descriptors[i].flags = is_written << 1 | (next > 0), queue.descriptors[i].next = next;
}

static void submit(uint32_t type, uint32_t sector) {
    flush_tlb();
    volatile uint32_t header[4] = {type, 0, sector, 0};
    volatile uint8_t status = 255;
    describe(0, header, sizeof header, 0, type == FLUSH ? 2 : 1);
    describe(1, block, sizeof block, type == READ, 2);
    describe(2, &status, 1, 1, 0);
    queue.available++;
    OUT(uint16_t, device + 16, 0);
    while (queue.used != queue.available) __asm__("pause");
    flush_tlb();
    require(status == 0, "failed: I/O error at sector", sector);
}

static uint32_t load(uint32_t sector) {
    submit(READ, sector);
    for (int i = 0; i < WORDS; i++) require(block[i] == block[0], "failed: torn block at sector", sector);
    return block[0];
}

static void store(uint32_t sector, uint32_t n) {
    for (int i = 0; i < WORDS; i++) block[i] = n;
    submit(WRITE, sector);
    submit(FLUSH, 0);
}

static uint32_t place(int n) { return (uint32_t)n * 101 % BLOCKS * 61 * 8; }
static void expect(int n) { require(load(place(n)) == (uint32_t)(n > 0 ? n : 0), "failed: lost write", n); }

void run(void) {
    int slot = 0, n = 0;
    for (; read_pci(slot, 0) != 0x10011af4; slot++) require(slot < 31, "failed: no disk up to slot", slot);
    device = read_pci(slot, 0x10) & ~3;
    OUT(uint8_t, device + 18, 0); // Reset, then negotiate flushes, set up the queue, and start.
    OUT(uint8_t, device + 18, 3);
    OUT(uint32_t, device + 4, 1 << 9);
    OUT(uint32_t, device + 8, (uintptr_t)&queue >> 12);
    OUT(uint8_t, device + 18, 7);
    for (int i = 0; i < BLOCKS; i++) n = (int)load(place(i)) > n ? (int)block[0] : n;
    for (int i = 0; i < BLOCKS; i++) expect(n - i);
    report("found", n);
    for (uint32_t sectors = 0;;) {
        expect(++n - BLOCKS);
        store(place(n), n);
        report("flushed", n);
        expect(n - n % 251);
        if (sectors != in(device + 20)) {
            store((sectors = in(device + 20)) - 8, n);
            require(load(sectors - 8) == (uint32_t)n, "failed: lost write to the last block", n);
            report("sectors", sectors);
        }
    }
}
