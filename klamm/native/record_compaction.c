/* Reads the keys of a batch's records, and copies the records that compaction keeps.
 *
 * These are the C twins of `scan_keys_in_python` and `copy_records_in_python` in kproto/record_compaction.py, where
 * their arguments and results are described. Every read is bounded by the end of its record.
 */
#include "native.h"

#define GROWTH_BYTES_MAX (2 * VARLONG_BYTES_MAX) /* a copied record gets a new length and a new timestamp delta */

/* Sets the error, and returns 0. */
static int malformed(void) {
    PyErr_SetString(PyExc_ValueError, "malformed record");
    return 0;
}

/* -- scan_keys -- */

typedef struct {
    PyObject *offsets, *keys, *is_tombstone;
} KeyLists;

static int scan_record(Reader *records, int64_t base_offset, const KeyLists *lists) {
    Reader record;
    int64_t timestamp_delta, offset_delta, key_length, value_length;
    if (!next_record(records, &record))
        return malformed();
    record.at++; /* the attributes */
    if (read_number(&record, 64, &timestamp_delta) != 1)
        return malformed();
    if (read_number(&record, 32, &offset_delta) != 1 || !skip_bytes(&record, &key_length))
        return malformed();
    const char *key_end = (const char *)record.at;
    if (read_number(&record, 32, &value_length) != 1)
        return malformed();

    PyObject *key = key_length < 0 ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize(key_end - key_length, key_length);
    return append_new(lists->keys, key) &&
           append_new(lists->offsets, PyLong_FromLongLong(wrapping_add(base_offset, offset_delta))) &&
           PyList_Append(lists->is_tombstone, value_length < 0 ? Py_True : Py_False) == 0;
}

static int scan_records(Reader records, int64_t count, int64_t base_offset, const KeyLists *lists) {
    for (int64_t i = 0; i < count; i++)
        if (!scan_record(&records, base_offset, lists))
            return 0;
    if (records.at != records.end)
        return malformed();
    return 1;
}

PyObject *native_scan_keys(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 3)
        return PyErr_Format(PyExc_TypeError, "scan_keys takes 3 arguments (%zd given)", given);
    int64_t count = PyLong_AsLongLong(arguments[1]);
    int64_t base_offset = PyLong_AsLongLong(arguments[2]);
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;

    const uint8_t *begin = data.buf;
    Reader records = {begin, begin + data.len};
    KeyLists lists = {PyList_New(0), PyList_New(0), PyList_New(0)};
    PyObject *result = NULL;
    if (lists.offsets && lists.keys && lists.is_tombstone && scan_records(records, count, base_offset, &lists))
        result = PyTuple_Pack(3, lists.offsets, lists.keys, lists.is_tombstone);
    Py_XDECREF(lists.offsets);
    Py_XDECREF(lists.keys);
    Py_XDECREF(lists.is_tombstone);
    PyBuffer_Release(&data);
    return result;
}

/* -- copy_records -- */

/* The progress of one call. `out` is where the next record goes. */
typedef struct {
    uint8_t *out;
    int64_t base_timestamp, log_append_time, new_base_timestamp, max_timestamp;
    int has_log_append_time, has_new_base_timestamp;
} Copying;

static uint8_t *write_bytes(uint8_t *out, const uint8_t *begin, const uint8_t *end) {
    __builtin_memcpy(out, begin, (size_t)(end - begin));
    return out + (end - begin);
}

/* Copies one record. `start` is the position of its length, which precedes the fields in `record`. */
static int copy_record(Copying *copying, const uint8_t *start, Reader record) {
    uint8_t attributes = *record.at++;
    int64_t delta;
    if (read_number(&record, 64, &delta) != 1)
        return malformed();
    int64_t timestamp =
        copying->has_log_append_time ? copying->log_append_time : wrapping_add(copying->base_timestamp, delta);
    if (!copying->has_new_base_timestamp) {
        copying->new_base_timestamp = timestamp;
        copying->has_new_base_timestamp = 1;
    }
    if (timestamp > copying->max_timestamp)
        copying->max_timestamp = timestamp;
    int64_t new_delta = (int64_t)((uint64_t)timestamp - (uint64_t)copying->new_base_timestamp);
    if (new_delta == delta) {
        copying->out = write_bytes(copying->out, start, record.end);
        return 1;
    }
    uint8_t head[1 + VARLONG_BYTES_MAX] = {attributes};
    const uint8_t *head_end = write_varlong(head + 1, new_delta);
    copying->out = write_varlong(copying->out, (head_end - head) + (record.end - record.at));
    copying->out = write_bytes(copying->out, head, head_end);
    copying->out = write_bytes(copying->out, record.at, record.end);
    return 1;
}

static int copy_kept_records(Copying *copying, Reader records, PyObject *is_kept, Py_ssize_t count) {
    const uint8_t *out_begin = copying->out;
    for (Py_ssize_t i = 0; i < count; i++) {
        const uint8_t *start = records.at;
        Reader record;
        if (!next_record(&records, &record))
            return malformed();
        if (PyList_GetItem(is_kept, i) == Py_True && !copy_record(copying, start, record))
            return 0;
    }
    if (copying->out == out_begin) {
        PyErr_SetString(PyExc_ValueError, "no record is kept");
        return 0;
    }
    return 1;
}

PyObject *native_copy_records(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 5 || !PyList_Check(arguments[1]))
        return PyErr_Format(PyExc_TypeError, "copy_records takes 5 arguments, of which the second is a list");
    PyObject *is_kept = arguments[1], *log_append_time = arguments[3], *delete_horizon_ms = arguments[4];
    Copying copying = {
        .base_timestamp = PyLong_AsLongLong(arguments[2]),
        .max_timestamp = NO_TIMESTAMP,
        .has_log_append_time = log_append_time != Py_None,
        .has_new_base_timestamp = delete_horizon_ms != Py_None,
    };
    if (copying.has_log_append_time)
        copying.log_append_time = PyLong_AsLongLong(log_append_time);
    if (copying.has_new_base_timestamp)
        copying.new_base_timestamp = PyLong_AsLongLong(delete_horizon_ms);
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;

    const uint8_t *begin = data.buf;
    Reader records = {begin, begin + data.len};
    Py_ssize_t count = PyList_Size(is_kept);
    uint8_t *copied = PyMem_Malloc((size_t)data.len + (size_t)count * GROWTH_BYTES_MAX);
    copying.out = copied;
    PyObject *result = NULL;
    if (!copied)
        PyErr_NoMemory();
    else if (copy_kept_records(&copying, records, is_kept, count))
        result = Py_BuildValue("y#LL", copied, (Py_ssize_t)(copying.out - copied),
                               (long long)copying.new_base_timestamp, (long long)copying.max_timestamp);
    PyMem_Free(copied);
    PyBuffer_Release(&data);
    return result;
}
