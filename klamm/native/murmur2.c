/* The murmur2 hash with Kafka's seed. This is the C twin of `murmur2_in_python` in client/murmur2.py. */
#include "native.h"

#define SEED 0x9747B28Cu
#define MULTIPLIER 0x5BD1E995u

static uint32_t little_endian(const uint8_t *at, Py_ssize_t size) {
    uint32_t number = 0;
    for (Py_ssize_t i = 0; i < size; i++)
        number |= (uint32_t)at[i] << (8 * i);
    return number;
}

static uint32_t murmur2(const uint8_t *data, Py_ssize_t size) {
    uint32_t value = SEED ^ (uint32_t)size;
    Py_ssize_t tail_at = size - size % 4;
    for (Py_ssize_t start = 0; start < tail_at; start += 4) {
        uint32_t word = little_endian(data + start, 4) * MULTIPLIER;
        word = (word ^ (word >> 24)) * MULTIPLIER;
        value = (value * MULTIPLIER) ^ word;
    }
    if (tail_at < size)
        value = (value ^ little_endian(data + tail_at, size - tail_at)) * MULTIPLIER;
    value = (value ^ (value >> 13)) * MULTIPLIER;
    return value ^ (value >> 15);
}

PyObject *native_murmur2(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 1)
        return PyErr_Format(PyExc_TypeError, "murmur2 takes 1 argument (%zd given)", given);
    Py_buffer data;
    if (PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    uint32_t value = murmur2(data.buf, data.len);
    PyBuffer_Release(&data);
    return PyLong_FromUnsignedLong(value);
}
