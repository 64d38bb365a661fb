/* Validates the records of a batch, as a Kafka broker does for Produce requests.
 *
 * `walk` is the native form of `walk_in_python` in record_walk.py, where its arguments and results are described; both
 * return the same for any bytes. Every read is bounded by the end of the buffer, even if the bytes change meanwhile.
 */
#include "native.h"

static int skip_headers(Reader *reader) {
    int64_t count, length;
    if (read_number(reader, 32, &count) != 1 || count < 0)
        return 0;
    for (; count; count--) /* each takes two bytes at least */
        if (!skip_bytes(reader, &length) || length < 0 || !skip_bytes(reader, &length))
            return 0;
    return 1;
}

Found walk_records(Reader *reader, const Asked *asked) {
    Found found = {SOUND, asked->index, -1, -1};
    for (int64_t i = asked->index; i < asked->count; i++) {
        int64_t length, timestamp_delta, offset_delta, key, value;
        const uint8_t *record = reader->at;
        int size = read_number(reader, 32, &length);
        const uint8_t *begin = reader->at;
        if (size != 1) {
            reader->at = record;
            return (Found){size ? OVERLONG : BROKEN, i, -1, -1};
        }
        if (length < 0) {
            reader->at = record;
            return (Found){BROKEN, i, -1, -1};
        }
        if (length > asked->length_max) {
            reader->at = record;
            return (Found){TOO_LONG, i, -1, -1};
        }
        /* The first byte is the record's attributes, which have no meaning yet. */
        if (reader->at++ == reader->end || read_number(reader, 64, &timestamp_delta) != 1 || read_number(reader, 32, &offset_delta) != 1 ||
            !skip_bytes(reader, &key) || !skip_bytes(reader, &value) || !skip_headers(reader) ||
            (asked->has_exact_lengths && reader->at - begin != length) ||
            (i == asked->count - 1 && reader->at != reader->end)) {
            reader->at = record;
            return (Found){BROKEN, i, -1, -1};
        }
        int64_t timestamp = wrapping_add(asked->base_timestamp, timestamp_delta);
        if (key < 0 && asked->needs_keys)
            return (Found){WITHOUT_KEY, i, timestamp, offset_delta};
        if (timestamp != -1 && (timestamp < asked->earliest || timestamp > asked->latest))
            return (Found){OUT_OF_TIME, i, timestamp, offset_delta};
        if (timestamp > found.timestamp)
            found.timestamp = timestamp;
        if (offset_delta != i)
            found.verdict = OUT_OF_ORDER;
    }
    if (asked->count > found.index)
        found.index = asked->count;
    return found;
}

PyObject *native_walk(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 9 && given != 10) {
        PyErr_Format(PyExc_TypeError, "walk takes 9 or 10 arguments (%zd given)", given);
        return NULL;
    }
    Py_ssize_t position = PyLong_AsSsize_t(arguments[1]);
    Asked asked = {
        PyLong_AsLongLong(arguments[2]), PyLong_AsLongLong(arguments[3]), PyLong_AsLongLong(arguments[4]),
        PyLong_AsLongLong(arguments[5]), PyLong_AsLongLong(arguments[6]),
        given == 10 ? PyLong_AsLongLong(arguments[9]) : INT32_MAX,
        PyObject_IsTrue(arguments[7]), PyObject_IsTrue(arguments[8]),
    };
    if (PyErr_Occurred())
        return NULL;
    Py_buffer data;
    if (PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    if (position < 0 || position > data.len || asked.index < 0) {
        PyBuffer_Release(&data);
        PyErr_SetString(PyExc_ValueError, "the walk begins outside of the data");
        return NULL;
    }
    const uint8_t *begin = data.buf;
    Reader reader = {begin + position, begin + data.len};
    Found found;
    if (data.len - position < GIL_BYTES) {
        found = walk_records(&reader, &asked);
    } else {
        Py_BEGIN_ALLOW_THREADS
        found = walk_records(&reader, &asked);
        Py_END_ALLOW_THREADS
    }
    position = reader.at - begin;
    PyBuffer_Release(&data);
    long long numbers[] = {found.verdict, found.index, position, found.timestamp, found.offset_delta};
    PyObject *result = PyTuple_New(5);
    for (int i = 0; result && i < 5; i++) {
        PyObject *number = PyLong_FromLongLong(numbers[i]);
        if (!number || PyTuple_SetItem(result, i, number) < 0)
            Py_CLEAR(result);
    }
    return result;
}
