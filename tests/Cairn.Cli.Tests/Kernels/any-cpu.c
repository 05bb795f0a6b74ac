// Compiles the product's kernels so that a test chooses the CPU's features. The instructions that this CPU lacks are emulated.
// Source: Intel 64 and IA-32 Architectures Software Developer's Manual, volume 2, PCLMULQDQ and GF2P8AFFINEQB.
#include <immintrin.h>
#include <stdint.h>
#include <string.h>

#ifndef __VPCLMULQDQ__
#undef _mm256_clmulepi64_epi128
#define _mm256_clmulepi64_epi128(a, b, halves) _mm256_setr_m128i( \
    _mm_clmulepi64_si128(_mm256_extracti128_si256(a, 0), _mm256_extracti128_si256(b, 0), halves), \
    _mm_clmulepi64_si128(_mm256_extracti128_si256(a, 1), _mm256_extracti128_si256(b, 1), halves))
#endif

#ifndef __GFNI__
#undef _mm256_gf2p8affine_epi64_epi8
#define _mm256_gf2p8affine_epi64_epi8(x, matrices, constant) ((__m256i)transform((octets)(x), (octets)(matrices), constant))

typedef uint8_t octets __attribute__((vector_size(32)));

static __attribute__((noinline)) octets transform(octets x, octets matrices, uint8_t constant)
{
    octets result = { 0 };
    for (int i = 0; i < 32; i++) {
        for (int bit = 0; bit < 8; bit++) {
            uint8_t row = matrices[i / 8 * 8 + 7 - bit];
            result[i] |= __builtin_parity(row & x[i]) << bit;
        }
    }

    return result ^ constant;
}
#endif

static const char *cpu_features;

#define __builtin_cpu_supports(feature) (strstr(cpu_features, feature) != NULL)
#include "../../../src/app/Cairn.App/Kernels/kernels.c"

struct kernel_table select_for(const char *features)
{
    cpu_features = features;
    return cairn_select_kernels();
}
