// The three inner loops that need 256-bit vectors. Native AOT cannot emit AVX in an executable that also runs on x86-64-v2, but a C
// compiler can do that for single functions. Each loop is a translation of the C# method that its comment names, which explains the
// algorithm. NativeKernelsTests checks that the two agree.
#include <immintrin.h>
#include <math.h>
#include <stddef.h>
#include <stdint.h>

#define KERNEL(features) static __attribute__((target(features)))
#define INLINE(features) static inline __attribute__((target(features), always_inline))

INLINE("avx2") __m256i load(const void *source)
{
    return _mm256_loadu_si256(source);
}

INLINE("avx2") void store(void *destination, __m256i value)
{
    _mm256_storeu_si256(destination, value);
}

// CRC-32C

INLINE("avx2,vpclmulqdq") __m256i fold(__m256i value, __m256i factors)
{
    return _mm256_clmulepi64_epi128(value, factors, 0x00) ^ _mm256_clmulepi64_epi128(value, factors, 0x11);
}

// FoldingCrc32C.Update256. The length is a positive multiple of 128.
KERNEL("avx2,vpclmulqdq") uint32_t fold_crc32c(uint32_t state, const uint8_t *data, intptr_t length)
{
    // These are the results of Crc32CPolynomial.GetFoldConstants for 128 and 32 bytes.
    const __m256i far = _mm256_setr_epi64x(0x6992cea2, 0xd3b6092, 0x6992cea2, 0xd3b6092);
    const __m256i near = _mm256_setr_epi64x(0x1384aa63a, 0xba4fc28e, 0x1384aa63a, 0xba4fc28e);

    __m256i a = load(data) ^ _mm256_setr_epi64x(state, 0, 0, 0);
    __m256i b = load(data + 32);
    __m256i c = load(data + 64);
    __m256i d = load(data + 96);
    for (intptr_t done = 128; done < length; done += 128) {
        a = fold(a, far) ^ load(data + done);
        b = fold(b, far) ^ load(data + done + 32);
        c = fold(c, far) ^ load(data + done + 64);
        d = fold(d, far) ^ load(data + done + 96);
    }

    b ^= fold(a, near);
    c ^= fold(b, near);
    d ^= fold(c, near);
    uint64_t remainder = 0;
    for (int i = 0; i < 4; i++) {
        remainder = _mm_crc32_u64(remainder, d[i]);
    }

    return remainder;
}

// Reed-Solomon coding

// The layout is that of Cairn.Erasure.Coefficient. The garbage collector does not align arrays to 16 bytes, so no field is a vector.
struct coefficient {
    uint8_t low[16];
    uint8_t high[16];
    uint64_t affine;
    uint64_t padding;
};

typedef __m256i multiplier(__m256i bytes, const struct coefficient *coefficient);

INLINE("avx2") __m256i look_up(const void *table, __m256i indexes)
{
    return _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(_mm_loadu_si128(table)), indexes & _mm256_set1_epi8(15));
}

INLINE("avx2") __m256i multiply_avx2(__m256i bytes, const struct coefficient *coefficient)
{
    return look_up(coefficient->low, bytes) ^ look_up(coefficient->high, _mm256_srli_epi16(bytes, 4));
}

INLINE("avx2,gfni") __m256i multiply_gfni(__m256i bytes, const struct coefficient *coefficient)
{
    return _mm256_gf2p8affine_epi64_epi8(bytes, _mm256_set1_epi64x(coefficient->affine), 0);
}

// CodingMatrix.Multiply and MultiplyPair. The length is a multiple of 32.
INLINE("avx2") void apply_matrix(
    multiplier multiply, uint8_t **buffers, const struct coefficient *matrix, intptr_t inputs, intptr_t outputs, intptr_t length)
{
    const intptr_t block_bytes = 4096;
    for (intptr_t start = 0; start < length; start += block_bytes) {
        intptr_t end = start + block_bytes < length ? start + block_bytes : length;
        for (intptr_t first = 0; first < outputs; first += 2) {
            intptr_t second = first + 1 < outputs ? first + 1 : first;
            for (intptr_t at = start; at < end; at += 32) {
                __m256i a = _mm256_setzero_si256();
                __m256i b = _mm256_setzero_si256();
                for (intptr_t input = 0; input < inputs; input++) {
                    const struct coefficient *column = matrix + input * outputs;
                    __m256i bytes = load(buffers[input] + at);
                    a ^= multiply(bytes, column + first);
                    b ^= multiply(bytes, column + second);
                }

                store(buffers[inputs + first] + at, a);
                store(buffers[inputs + second] + at, b);
            }
        }
    }
}

KERNEL("avx2") void apply_matrix_avx2(
    uint8_t **buffers, const struct coefficient *matrix, intptr_t inputs, intptr_t outputs, intptr_t length)
{
    apply_matrix(multiply_avx2, buffers, matrix, inputs, outputs, length);
}

KERNEL("avx2,gfni") void apply_matrix_gfni(
    uint8_t **buffers, const struct coefficient *matrix, intptr_t inputs, intptr_t outputs, intptr_t length)
{
    apply_matrix(multiply_gfni, buffers, matrix, inputs, outputs, length);
}

// CRUSH

enum { BATCH_WIDTH = 16, LANES = 8 };

// The layout is that of Straw2Batch.
struct straw2_batch {
    uint32_t x[BATCH_WIDTH];
    uint32_t r[BATCH_WIDTH];
    int32_t id_offset[BATCH_WIDTH];
    int32_t weight_offset[BATCH_WIDTH];
    int32_t size[BATCH_WIDTH];
    int32_t best[BATCH_WIDTH];
    float best_draw[BATCH_WIDTH];
    float second_draw[BATCH_WIDTH];
};

typedef uint32_t words __attribute__((vector_size(4 * LANES)));

INLINE("avx2") void mix(words *a, words *b, words *c)
{
    *a = (*a - *b - *c) ^ (*c >> 13);
    *b = (*b - *c - *a) ^ (*a << 8);
    *c = (*c - *a - *b) ^ (*b >> 13);
    *a = (*a - *b - *c) ^ (*c >> 12);
    *b = (*b - *c - *a) ^ (*a << 16);
    *c = (*c - *a - *b) ^ (*b >> 5);
    *a = (*a - *b - *c) ^ (*c >> 3);
    *b = (*b - *c - *a) ^ (*a << 10);
    *c = (*c - *a - *b) ^ (*b >> 15);
}

// Each step of the hash waits for the previous one, so alternating between the two halves of a batch keeps the CPU busier.
INLINE("avx2") void mix_halves(words a[2], words b[2], words c[2])
{
    mix(&a[0], &b[0], &c[0]);
    mix(&a[1], &b[1], &c[1]);
}

// CrushHash.Hash(x, id, r), lane by lane. It overwrites the IDs.
INLINE("avx2") void crush_hash(const struct straw2_batch *batch, words id[2], words hash[2])
{
    const uint32_t seed = 1315423911;
    words a[2] = { (words)load(batch->x), (words)load(batch->x + LANES) };
    words c[2] = { (words)load(batch->r), (words)load(batch->r + LANES) };
    words x[2] = { (words)_mm256_set1_epi32(231232), (words)_mm256_set1_epi32(231232) };
    words y[2] = { (words)_mm256_set1_epi32(1232), (words)_mm256_set1_epi32(1232) };
    hash[0] = seed ^ a[0] ^ id[0] ^ c[0];
    hash[1] = seed ^ a[1] ^ id[1] ^ c[1];
    mix_halves(a, id, hash);
    mix_halves(c, x, hash);
    mix_halves(y, a, hash);
    mix_halves(id, x, hash);
    mix_halves(y, c, hash);
}

// Returns an item's entry in a table of 32-bit values for eight buckets. A bucket that is too small supplies its last item.
INLINE("avx2") __m256i gather_item(const void *table, const int32_t *offsets, const int32_t *sizes, __m256i item)
{
    __m256i last = _mm256_sub_epi32(load(sizes), _mm256_set1_epi32(1));
    __m256i position = _mm256_add_epi32(load(offsets), _mm256_min_epi32(item, last));
    return _mm256_i32gather_epi32((const int *)table, position, 4);
}

// Updates the winner and the runner-up of eight lanes with an item's draw.
INLINE("avx2") void rank_item(
    struct straw2_batch *batch, int lane, __m256i item, words hash, const float *reciprocals, const float *distances)
{
    __m256 distance = _mm256_i32gather_ps(distances, (__m256i)(hash & 0xffff), 4);
    __m256 reciprocal = (__m256)gather_item(reciprocals, batch->weight_offset + lane, batch->size + lane, item);
    __m256 exists = (__m256)_mm256_cmpgt_epi32(load(batch->size + lane), item);
    __m256 draw = _mm256_blendv_ps(_mm256_set1_ps(INFINITY), distance * reciprocal, exists);

    __m256 best_draw = _mm256_loadu_ps(batch->best_draw + lane);
    __m256 second_draw = _mm256_loadu_ps(batch->second_draw + lane);
    __m256 wins = _mm256_cmp_ps(draw, best_draw, _CMP_LT_OQ);
    _mm256_storeu_ps(batch->second_draw + lane, _mm256_min_ps(second_draw, _mm256_blendv_ps(draw, best_draw, wins)));
    _mm256_storeu_ps(batch->best_draw + lane, _mm256_blendv_ps(best_draw, draw, wins));
    store(batch->best + lane, _mm256_blendv_epi8(load(batch->best + lane), item, (__m256i)wins));
}

// Straw2Kernel.PickItems256, for both halves of the batch.
KERNEL("avx2") void choose_straw2(
    struct straw2_batch *batch, int max_size, const int *ids, const float *reciprocals, const float *distances)
{
    for (int lane = 0; lane < BATCH_WIDTH; lane++) {
        batch->best[lane] = 0;
        batch->best_draw[lane] = INFINITY;
        batch->second_draw[lane] = INFINITY;
    }

    for (int i = 0; i < max_size; i++) {
        __m256i item = _mm256_set1_epi32(i);
        words id[2] = {
            (words)gather_item(ids, batch->id_offset, batch->size, item),
            (words)gather_item(ids, batch->id_offset + LANES, batch->size + LANES, item),
        };
        words hash[2];
        crush_hash(batch, id, hash);
        rank_item(batch, 0, item, hash[0], reciprocals, distances);
        rank_item(batch, LANES, item, hash[1], reciprocals, distances);
    }
}

// Selection

// The layout is that of KernelTable.
struct kernel_table {
    void *crc32c;
    void *coding_matrix;
    void *straw2;
};

struct kernel_table cairn_select_kernels(void)
{
    struct kernel_table table = { NULL, NULL, NULL };
    if (!__builtin_cpu_supports("avx2")) {
        return table;
    }

    table.crc32c = __builtin_cpu_supports("vpclmulqdq") ? fold_crc32c : NULL;
    table.coding_matrix = __builtin_cpu_supports("gfni") ? apply_matrix_gfni : apply_matrix_avx2;
    table.straw2 = choose_straw2;
    return table;
}
