/* CRC-32C, the checksum of record batches. The fallback is the `crc32c` package, which is slow to import. */
#include "native.h"

#if defined(__x86_64__)
#include <cpuid.h>
#define ADD_WORD "crc32q %1, %0"

static int has_instruction(void) {
    unsigned a, b, c, d;
    return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2);
}
#elif defined(__aarch64__) && defined(__APPLE__)
#define ADD_WORD "crc32cx %w0, %w0, %x1"

static int has_instruction(void) {
    return 1;
}
#elif defined(__aarch64__) && defined(__linux__)
#include <sys/auxv.h>
#define ADD_WORD ".arch_extension crc\ncrc32cx %w0, %w0, %x1"

static int has_instruction(void) {
    return (getauxval(AT_HWCAP) & (1 << 7)) != 0; /* HWCAP_CRC32 */
}
#else
#define ADD_WORD ""

static int has_instruction(void) {
    return 0;
}
#endif

#define POLYNOMIAL 0x82F63B78
#define LANE_BYTES 1024

static int uses_instruction;
static uint32_t of_byte[256];
static uint32_t after_lane[4][256]; /* what each byte of a checksum becomes after LANE_BYTES zeros */

static inline uint64_t add_word(uint64_t crc, const uint8_t *at) {
    uint64_t word;
    __builtin_memcpy(&word, at, 8);
    __asm__(ADD_WORD : "+r"(crc) : "r"(word));
    return crc;
}

static inline uint32_t add_byte(uint32_t crc, uint8_t byte) {
    return of_byte[(crc ^ byte) & 255] ^ (crc >> 8);
}

static inline uint32_t skip_lane(uint32_t crc) {
    return after_lane[0][crc & 255] ^ after_lane[1][crc >> 8 & 255] ^ after_lane[2][crc >> 16 & 255] ^ after_lane[3][crc >> 24];
}

int prepare_crc32c(void) {
    if (of_byte[1]) /* the module is imported again */
        return uses_instruction;
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++)
            crc = (crc >> 1) ^ (POLYNOMIAL & -(crc & 1));
        of_byte[byte] = crc;
    }
    for (int bit = 0; bit < 32; bit++) {
        uint32_t moved = 1u << bit;
        for (int i = 0; i < LANE_BYTES; i++)
            moved = add_byte(moved, 0);
        for (int byte = 0; byte < 256; byte++)
            after_lane[bit / 8][byte] ^= byte >> bit % 8 & 1 ? moved : 0;
    }
    uses_instruction = has_instruction();
    return uses_instruction;
}

uint32_t crc32c(uint32_t value, const uint8_t *at, Py_ssize_t size) {
    const uint8_t *end = at + size;
    uint64_t crc = ~value;
    if (uses_instruction) {
        /* The CPU pipelines three independent checksums in the time of one. They are combined afterwards. */
        for (; end - at >= 3 * LANE_BYTES; at += 3 * LANE_BYTES) {
            uint64_t second = 0, third = 0;
            for (int i = 0; i < LANE_BYTES; i += 8) {
                crc = add_word(crc, at + i);
                second = add_word(second, at + LANE_BYTES + i);
                third = add_word(third, at + 2 * LANE_BYTES + i);
            }
            crc = skip_lane(skip_lane((uint32_t)crc) ^ (uint32_t)second) ^ third;
        }
        for (; end - at >= 8; at += 8)
            crc = add_word(crc, at);
    }
    while (at < end)
        crc = add_byte((uint32_t)crc, *at++);
    return ~(uint32_t)crc;
}

PyObject *native_crc32c(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 1 && given != 2)
        return PyErr_Format(PyExc_TypeError, "crc32c takes 1 or 2 arguments (%zd given)", given);
    uint32_t value = given == 2 ? (uint32_t)PyLong_AsUnsignedLongMask(arguments[1]) : 0;
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    PyThreadState *state = data.len < GIL_BYTES ? NULL : PyEval_SaveThread();
    value = crc32c(value, data.buf, data.len);
    if (state)
        PyEval_RestoreThread(state);
    PyBuffer_Release(&data);
    return PyLong_FromUnsignedLong(value);
}
