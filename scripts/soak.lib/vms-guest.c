// This is the guest of 'scripts/soak vms'. It is a Multiboot kernel of its own, because Linux does not boot in useful
// time under two levels of emulation. Write N fills one of 256 blocks with the number N, so the disk's content proves
// how far the writes have come. Each write is reported on the serial port once it has been flushed.
// Source: "Virtual I/O Device (VIRTIO) Version 1.1", the legacy PCI interface and block devices.
#include <stdbool.h>
#include <stdint.h>

enum { BLOCK_COUNT = 256, WORDS_PER_BLOCK = 1024, SECTORS_PER_BLOCK = 8, QUEUE_SIZE = 256, PAGE_SHIFT = 12 };
enum { SERIAL_PORT = 0x3f8, PCI_ADDRESS_PORT = 0xcf8, PCI_DATA_PORT = 0xcfc };
enum { PCI_ID_OFFSET = 0, PCI_BAR0_OFFSET = 0x10, PCI_LAST_SLOT = 31, VIRTIO_BLOCK_PCI_ID = 0x10011af4 };

// These are the offsets of the device's registers from its first I/O port.
enum { GUEST_FEATURES = 4, QUEUE_ADDRESS = 8, QUEUE_NOTIFY = 16, DEVICE_STATUS = 18, CAPACITY = 20 };

enum { STATUS_RESET = 0, STATUS_ACKNOWLEDGE = 1, STATUS_DRIVER = 2, STATUS_DRIVER_OK = 4 };
enum { FEATURE_FLUSH = 1 << 9 };
enum { REQUEST_READ = 0, REQUEST_WRITE = 1, REQUEST_FLUSH = 4 };
enum { FLAG_HAS_NEXT = 1, FLAG_DEVICE_WRITES = 2 };

// Only one request is in flight, so it always uses the same descriptors.
enum { HEADER_DESCRIPTOR, DATA_DESCRIPTOR, STATUS_DESCRIPTOR };

// The Multiboot header consists of a magic number, flags and a checksum. The entry point sets up a stack.
__asm__(".text\n"
        ".align 4\n"
        ".long 0x1badb002, 0, -0x1badb002\n"
        ".globl _start\n"
        "_start:\n"
        "mov $0x90000, %esp\n"
        "call run");

struct descriptor {
    uint64_t address;
    uint32_t length;
    uint16_t flags;
    uint16_t next;
};

// Every entry of the available ring stays zero, which is the index of the header's descriptor.
static volatile struct {
    struct descriptor descriptors[QUEUE_SIZE];
    uint16_t available_flags;
    uint16_t available;
    uint16_t available_ring[QUEUE_SIZE];
    _Alignas(4096) uint16_t used_flags;
    uint16_t used;
} queue;

static volatile uint32_t block[WORDS_PER_BLOCK];
static uint16_t device_port;

#define OUT(type, port, value) __asm__ volatile("out %0, %1" : : "a"((type)(value)), "d"((uint16_t)(port)) : "memory")

static uint32_t in(uint16_t port) {
    uint32_t value;
    __asm__ volatile("in %1, %0" : "=a"(value) : "d"(port));
    return value;
}

static void print(const char *text) {
    for (; *text != '\0'; text++) {
        OUT(uint8_t, SERIAL_PORT, *text);
    }
}

static void print_number(uint32_t number) {
    if (number > 9) {
        print_number(number / 10);
    }
    OUT(uint8_t, SERIAL_PORT, '0' + number % 10);
}

static void report(const char *text, uint32_t number) {
    print(text);
    print(" ");
    print_number(number);
    print("\n");
}

// Unless the condition holds, this function reports the failure and halts the guest.
static void require(bool condition, const char *failure, uint32_t number) {
    if (condition) {
        return;
    }

    report(failure, number);
    while (true) {
        __asm__("hlt");
    }
}

static uint32_t read_pci(int slot, int offset) {
    const uint32_t enable = 1u << 31;
    OUT(uint32_t, PCI_ADDRESS_PORT, enable | slot << 11 | offset);
    return in(PCI_DATA_PORT);
}

// A change of CR0 flushes the emulator's TLB. Without that, QEMU before 9.0 misses writes to memory during a migration.
static void flush_tlb(void) {
    __asm__ volatile("mov %%cr0, %%eax\n"
                     "xor $0x10000, %%eax\n"
                     "mov %%eax, %%cr0"
                     :
                     :
                     : "eax", "memory");
}

static void set_descriptor(int index, volatile void *address, uint32_t length, uint16_t flags, uint16_t next) {
    queue.descriptors[index].address = (uintptr_t)address;
    queue.descriptors[index].length = length;
    queue.descriptors[index].flags = flags;
    queue.descriptors[index].next = next;
}

// This function submits a request, and waits for it to complete. Reads and writes transfer the global block.
static void submit(uint32_t type, uint32_t sector) {
    flush_tlb();
    volatile uint32_t header[4] = {type, 0, sector, 0};
    volatile uint8_t status = 255;
    uint16_t after_header = type == REQUEST_FLUSH ? STATUS_DESCRIPTOR : DATA_DESCRIPTOR;
    uint16_t data_direction = type == REQUEST_READ ? FLAG_DEVICE_WRITES : 0;
    set_descriptor(HEADER_DESCRIPTOR, header, sizeof header, FLAG_HAS_NEXT, after_header);
    set_descriptor(DATA_DESCRIPTOR, block, sizeof block, FLAG_HAS_NEXT | data_direction, STATUS_DESCRIPTOR);
    set_descriptor(STATUS_DESCRIPTOR, &status, sizeof status, FLAG_DEVICE_WRITES, 0);

    queue.available++;
    OUT(uint16_t, device_port + QUEUE_NOTIFY, 0);
    while (queue.used != queue.available) {
        __asm__("pause");
    }
    flush_tlb();
    require(status == 0, "failed: I/O error at sector", sector);
}

// This function returns the number that fills the block at a sector.
static uint32_t load(uint32_t sector) {
    submit(REQUEST_READ, sector);
    for (int i = 0; i < WORDS_PER_BLOCK; i++) {
        require(block[i] == block[0], "failed: torn block at sector", sector);
    }
    return block[0];
}

// This function fills the block at a sector with a number, and flushes it.
static void store(uint32_t sector, uint32_t number) {
    for (int i = 0; i < WORDS_PER_BLOCK; i++) {
        block[i] = number;
    }
    submit(REQUEST_WRITE, sector);
    submit(REQUEST_FLUSH, 0);
}

// Any 256 consecutive writes go to different blocks, which are scattered over the first 61 MiB of the disk.
static uint32_t sector_of(int write) {
    uint32_t index = (uint32_t)write * 101 % BLOCK_COUNT;
    return index * 61 * SECTORS_PER_BLOCK;
}

// Writes are numbered from 1. A lower number stands for a block that has not been written yet, and must be zero.
static void verify_write(int write) {
    uint32_t expected = write > 0 ? write : 0;
    require(load(sector_of(write)) == expected, "failed: lost write", write);
}

static void start_disk(void) {
    int slot = 0;
    while (read_pci(slot, PCI_ID_OFFSET) != VIRTIO_BLOCK_PCI_ID) {
        require(slot < PCI_LAST_SLOT, "failed: no disk up to slot", slot);
        slot++;
    }

    // The two lowest bits of the base address register are flags.
    device_port = read_pci(slot, PCI_BAR0_OFFSET) & ~3;
    OUT(uint8_t, device_port + DEVICE_STATUS, STATUS_RESET);
    OUT(uint8_t, device_port + DEVICE_STATUS, STATUS_ACKNOWLEDGE | STATUS_DRIVER);
    OUT(uint32_t, device_port + GUEST_FEATURES, FEATURE_FLUSH);
    OUT(uint32_t, device_port + QUEUE_ADDRESS, (uintptr_t)&queue >> PAGE_SHIFT);
    OUT(uint8_t, device_port + DEVICE_STATUS, STATUS_ACKNOWLEDGE | STATUS_DRIVER | STATUS_DRIVER_OK);
}

static int find_last_write(void) {
    int last = 0;
    for (int i = 0; i < BLOCK_COUNT; i++) {
        int write = load(sector_of(i));
        if (write > last) {
            last = write;
        }
    }
    return last;
}

// This function proves that the disk really has the capacity that it reports.
static void verify_last_block(uint32_t sectors, uint32_t number) {
    uint32_t sector = sectors - SECTORS_PER_BLOCK;
    store(sector, number);
    require(load(sector) == number, "failed: lost write to the last block", number);
}

void run(void) {
    start_disk();
    int last_write = find_last_write();
    for (int i = 0; i < BLOCK_COUNT; i++) {
        verify_write(last_write - i);
    }
    report("found", last_write);

    uint32_t known_sectors = 0;
    for (int write = last_write + 1;; write++) {
        // The guest verifies the write that it is about to overwrite, and afterwards one of varying age.
        verify_write(write - BLOCK_COUNT);
        store(sector_of(write), write);
        report("flushed", write);
        verify_write(write - write % 251);

        uint32_t sectors = in(device_port + CAPACITY);
        if (sectors != known_sectors) {
            verify_last_block(sectors, write);
            report("sectors", sectors);
            known_sectors = sectors;
        }
    }
}
