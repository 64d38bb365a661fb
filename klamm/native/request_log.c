/* The fast paths of the request log. `ConnectionLog` in server/network/request_log.py is the reference implementation,
 * and handles everything but a single small request or response. */
#include "native.h"

/* As in request_log.py and frame_outline.py. */
enum { ENTRY_BYTES = 300, HEADER_BYTES_MIN = 10, WHOLE_REQUEST_BYTES = 2048, WHOLE_RESPONSE_BYTES = 65536, GAP_BYTES = 8 };
enum { FLEXIBLE_SINCE = 9, TOPIC_IDS_SINCE = 13, OUTLINED_PARTITIONS_MAX = 256 };

static PyObject *bytes_of(const uint8_t *begin, const uint8_t *end) {
    return PyBytes_FromStringAndSize((const char *)begin, end - begin);
}

/* Sets a slot to the result of a call, which is NULL after an error. */
#define GIVE(object, name, result) __extension__({ PyObject *given = (result); SET(object, name, given); Py_XDECREF(given); })

static PyObject *ring_of(PyObject *log, const uint8_t *request) {
    return PyList_GetItem(GET(log, by_api), request[1]);
}

static void charge(PyObject *ring, int64_t size) {
    int64_t room = NUMBER(ring, room) - size;
    SET_NUMBER(ring, room, room);
    if (room < 0 && !PyErr_Occurred())
        has_returned(PyObject_CallMethodObjArgs(ring, NAME(close_block), NULL));
}

/* Mirrors `Entry.__init__`. Returns NULL after an error. */
static PyObject *new_entry(PyObject *log, const uint8_t *begin, const uint8_t *end) {
    PyObject *type = GET(log, entry_type), *none = PyBytes_FromStringAndSize("", 0);
    PyObject *entry = none && !PyErr_Occurred() ? PyType_GenericAlloc((PyTypeObject *)type, 0) : NULL;
    if (entry) {
        GIVE(entry, time_s, PyObject_CallNoArgs(GET(log, now_s)));
        GIVE(entry, request, bytes_of(begin, end));
        SET(entry, connection, GET(log, number));
        SET_NUMBER(entry, count, 1);
        SET(entry, request_gaps, none);
        SET(entry, response, none);
        SET(entry, response_gaps, none);
        SET(entry, response_s, Py_None);
    }
    Py_XDECREF(none);
    if (PyErr_Occurred())
        Py_CLEAR(entry);
    return entry;
}

/* Adds an entry to its ring, and consumes the reference to it. */
static void add_entry(PyObject *log, PyObject *entry, const uint8_t *request, int64_t size, int is_waiting) {
    PyObject *ring = PyErr_Occurred() ? NULL : ring_of(log, request);
    if (ring && PyList_Append(GET(ring, entries), entry) == 0 && (!is_waiting || PyList_Append(GET(log, waiting), entry) == 0))
        charge(ring, size + ENTRY_BYTES);
    Py_DECREF(entry);
}

PyObject *native_log_requests(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 2)
        return PyErr_Format(PyExc_TypeError, "log_requests takes 2 arguments (%zd given)", given);
    PyObject *log = arguments[0], *frames = arguments[1];
    Py_ssize_t count = PyList_Size(frames);
    int is_done = count <= 0;
    Py_buffer frame;
    if (count == 1 && !PyList_Size(GET(log, waiting)) && PyObject_GetBuffer(PyList_GetItem(frames, 0), &frame, PyBUF_SIMPLE) == 0) {
        is_done = HEADER_BYTES_MIN <= frame.len && frame.len <= WHOLE_REQUEST_BYTES;
        PyObject *entry = is_done ? new_entry(log, frame.buf, (uint8_t *)frame.buf + frame.len) : NULL;
        if (entry)
            add_entry(log, entry, frame.buf, frame.len, 1);
        PyBuffer_Release(&frame);
    }
    if (PyErr_Occurred())
        return NULL;
    return is_done ? Py_NewRef(Py_None) : PyObject_CallMethodObjArgs(log, NAME(add_requests), frames, NULL);
}

PyObject *native_log_response(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 2)
        return PyErr_Format(PyExc_TypeError, "log_response takes 2 arguments (%zd given)", given);
    PyObject *log = arguments[0], *data = arguments[1], *waiting = GET(log, waiting);
    Py_ssize_t size = PyBytes_CheckExact(data) ? PyBytes_Size(data) : 0;
    PyObject *entry = 8 <= size && size <= WHOLE_RESPONSE_BYTES ? PyList_GetItem(waiting, 0) : NULL;
    const uint8_t *request = entry ? (uint8_t *)PyBytes_AsString(GET(entry, request)) : NULL;
    if (PyErr_Occurred())
        return NULL;
    if (!request || read_fixed(request + 4, 4) != read_fixed((uint8_t *)PyBytes_AsString(data) + 4, 4))
        return PyObject_CallMethodObjArgs(log, NAME(add_response), data, NULL);
    PyObject *ring = ring_of(log, request);
    SET(entry, response, data);
    GIVE(entry, response_s, ring ? PyObject_CallNoArgs(GET(log, now_s)) : NULL);
    if (!PyErr_Occurred() && PyList_SetSlice(waiting, 0, 1, NULL) == 0)
        charge(ring, size);
    return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}

/* -- outlines -- */

static void keep_until(Outline *outline, const uint8_t *end) {
    const uint8_t *from = outline->unread;
    uint8_t *to = outline->kept_end;
    for (; end - from >= 8; from += 8, to += 8)
        __builtin_memcpy(to, from, 8);
    while (from < end)
        *to++ = *from++;
    outline->unread = end, outline->kept_end = to;
}

static PyObject *as_tuple(const Outline *outline) {
    return Py_BuildValue("NN", bytes_of(outline->kept, outline->kept_end), bytes_of(outline->gaps, outline->gaps_end));
}

void leave_out(Outline *outline, const uint8_t *begin, int64_t size) {
    outline->gaps_end = write_fixed(write_fixed(outline->gaps_end, 4, begin - outline->unread), 4, size);
    keep_until(outline, begin);
    outline->unread += size;
}

void log_produced(PyObject *log, Outline *outline, const uint8_t *end, int64_t count, const Reader *responses, int is_sent) {
    keep_until(outline, end);
    PyObject *waiting = GET(log, waiting), *entry = new_entry(log, outline->kept, outline->kept_end);
    if (!entry)
        return;
    SET_NUMBER(entry, count, count);
    GIVE(entry, request_gaps, bytes_of(outline->gaps, outline->gaps_end));
    GIVE(entry, response, bytes_of(responses->at, responses->end));
    /* The entry's requests must sort before their responses. A client's next request takes far more than 1 µs to arrive. */
    if (is_sent)
        GIVE(entry, response_s, PyFloat_FromDouble(PyFloat_AsDouble(GET(entry, time_s)) + 1e-6));
    if (PyList_Size(waiting) > 0) /* these get no response, because native code runs only if no request is pending */
        PyList_SetSlice(waiting, 0, PY_SSIZE_T_MAX, NULL);
    int64_t size = (outline->kept_end - outline->kept) + (outline->gaps_end - outline->gaps);
    add_entry(log, entry, outline->kept, size + (is_sent ? responses->end - responses->at : 0), !is_sent && responses->at < responses->end);
}

/* Skips `skipped` bytes, and reads a length: a varint, or `size` bytes in non-flexible versions. Null counts as 0.
 * Returns -1 if the length is malformed, or if fewer bytes than that are left. */
static int64_t length_after(Reader *reader, int64_t skipped, int is_flexible, int size) {
    if (skipped < 0 || reader->end - reader->at < skipped + (is_flexible ? 1 : size))
        return -1;
    reader->at += skipped;
    int64_t length = 0;
    if (is_flexible) {
        for (int shift = 0, is_last = 0; !is_last; shift += 7) {
            if (shift > 21 || reader->at == reader->end)
                return -1;
            length |= (*reader->at & 127) << shift;
            is_last = *reader->at++ < 128;
        }
        length--;
    } else {
        length = read_fixed(reader->at, size);
        reader->at += size;
    }
    return length > reader->end - reader->at ? -1 : length > 0 ? length : 0;
}

/* Mirrors `_produce_outline` in frame_outline.py, for a request with few partitions. Returns 0 to decline. */
static int outline_produce(Outline *outline, const uint8_t *end, const uint8_t *kept_max) {
    Reader reader = {outline->unread, end};
    int64_t skipped = length_after(&reader, 8, 0, 2); /* the client id */
    if (skipped < 0)
        return 0;
    int64_t version = read_fixed(outline->unread + 2, 2), left = OUTLINED_PARTITIONS_MAX;
    int tags = version >= FLEXIBLE_SINCE; /* the size of an empty list of tagged fields */
    skipped = length_after(&reader, skipped + tags, tags, 2); /* the transactional id */
    int64_t topics = skipped < 0 ? -1 : length_after(&reader, skipped + 6, tags, 4);
    if (topics < 0 || topics > left)
        return 0;
    for (skipped = 0; topics--; skipped += tags) {
        int64_t name = version >= TOPIC_IDS_SINCE ? skipped + 16 : length_after(&reader, skipped, tags, 2);
        int64_t partitions = length_after(&reader, name, tags, 4);
        if (partitions < 0 || (left -= partitions) < 0)
            return 0;
        for (skipped = 0; partitions--;) {
            int64_t size = length_after(&reader, skipped + 4, tags, 4);
            if (size < 0 || reader.at - outline->unread + RECORDS > kept_max - outline->kept_end)
                return 0;
            if (size > RECORDS)
                leave_out(outline, reader.at + RECORDS, size - RECORDS);
            skipped = size + tags;
        }
    }
    if (end - reader.at != skipped + tags || end - outline->unread > kept_max - outline->kept_end)
        return 0;
    keep_until(outline, end);
    return 1;
}

PyObject *native_produce_outline(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 1)
        return PyErr_Format(PyExc_TypeError, "produce_outline takes 1 argument (%zd given)", given);
    Py_buffer frame;
    if (PyObject_GetBuffer(arguments[0], &frame, PyBUF_SIMPLE) < 0)
        return NULL;
    enum { GAPS_BYTES = OUTLINED_PARTITIONS_MAX * GAP_BYTES, KEPT_BYTES = OUTLINED_PARTITIONS_MAX * 128 };
    uint8_t *gaps = PyMem_Malloc(GAPS_BYTES + KEPT_BYTES), *kept = gaps ? gaps + GAPS_BYTES : NULL;
    Outline outline = {frame.buf, kept, kept, gaps, gaps};
    int is_done = gaps && outline_produce(&outline, outline.unread + frame.len, kept + KEPT_BYTES);
    PyObject *result = is_done ? as_tuple(&outline) : Py_NewRef(Py_None);
    PyMem_Free(gaps);
    PyBuffer_Release(&frame);
    return result;
}

/* Mirrors `_batch_headers` in frame_outline.py. */
PyObject *native_batch_headers(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 2)
        return PyErr_Format(PyExc_TypeError, "batch_headers takes 2 arguments (%zd given)", given);
    Py_ssize_t count = PyLong_AsSsize_t(arguments[1]);
    Py_buffer records;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[0], &records, PyBUF_SIMPLE) < 0)
        return NULL;
    uint8_t *memory = count >= 0 && count <= records.len ? PyMem_Malloc((size_t)(count + 1) * (RECORDS + GAP_BYTES)) : NULL;
    if (!memory) {
        PyBuffer_Release(&records);
        return PyErr_Format(PyExc_MemoryError, "no room for %zd batch headers", count);
    }
    uint8_t *kept = memory + (count + 1) * GAP_BYTES;
    Outline outline = {records.buf, kept, kept, memory, memory};
    const uint8_t *end = outline.unread + records.len;
    while (count-- && end - outline.unread >= RECORDS) {
        int64_t size = read_fixed(outline.unread + LENGTH, 4) + LOG_OVERHEAD;
        if (size < RECORDS || size > end - outline.unread)
            break;
        leave_out(&outline, outline.unread + RECORDS, size - RECORDS);
    }
    if (outline.unread < end)
        leave_out(&outline, outline.unread, end - outline.unread);
    PyObject *result = as_tuple(&outline);
    PyMem_Free(memory);
    PyBuffer_Release(&records);
    return result;
}
