/* Reads and encodes a Fetch response with few records. `_ConsumerFetch` in server/handlers/fetch.py is the reference.
 *
 * This is the fast path for a caught-up client: each partition is read from where an earlier read ended to the log end.
 * Anything else is declined without side effects: errors, aborted transactions, and more than a few records.
 *
 * A follower's fetch has the isolation level LOG_END. Its reference is server/fetching/follower_fetch.py, which checks
 * the follower's epochs before it calls this.
 */
#include "native.h"

enum { FLEXIBLE_SINCE = 12, TOPIC_IDS_SINCE = 13, POSITIONS_KEPT = 64 };
enum { READ_COMMITTED = 1, LOG_END = 2 };
#define RECORDS_BYTES_MAX 60000 /* larger reads are sent from a mapped file */
#define ROW_BYTES_MAX 320       /* a partition entry without records, plus the longest topic name */

/* One partition of the fetch. It owns a reference to `key`; the other objects are borrowed. */
typedef struct {
    PyObject *key, *want, *partition;
    int64_t position, size;
    int is_listed;
} Row;

typedef struct {
    int64_t version, bytes_left;
    int is_committed, is_follower, is_incremental;
    Row *rows;
    Py_ssize_t count, listed;
} Reading;

/* -- checks: each returns 0 to decline, perhaps with an error -- */

/* Finds the bytes from `offset` to the end of the log. */
static int find_records(Reading *reading, Row *row, PyObject *log, PyObject *offset) {
    PyObject *segment = GET(log, active_segment), *aborted = GET(GET(segment, txn_index), _entries);
    PyObject *known = PyDict_GetItemWithError(GET(GET(log, reader), _positions), offset);
    if (!known || PyTuple_GetItem(known, 0) != segment || GET(segment, _file) == Py_None ||
        as_number(offset) < NUMBER(log, log_start_offset) ||
        (reading->is_committed && (aborted == Py_None || PyList_Size(aborted))) || PyErr_Occurred())
        return 0;
    row->position = as_number(PyTuple_GetItem(known, 1));
    row->size = NUMBER(segment, written_size) - row->position;
    reading->bytes_left -= row->size;
    return row->size > 0 && row->size <= NUMBER(row->want, max_bytes) && reading->bytes_left >= 0 && is_online(log);
}

static int check_row(Reading *reading, Row *row) {
    PyObject *want = row->want, *log = GET(row->partition, log), *offset = GET(want, fetch_offset);
    int64_t epoch = NUMBER(want, leader_epoch), high_watermark = NUMBER(log, high_watermark);
    int64_t end = reading->is_committed ? NUMBER(log, last_stable_offset) : high_watermark;
    if (reading->is_follower)
        end = NUMBER(log, log_end_offset);
    else if ((epoch >= 0 && epoch != NUMBER(row->partition, leader_epoch)) || NUMBER(want, last_fetched_epoch) >= 0)
        return 0;
    row->size = 0;
    if (as_number(offset) != end &&
        (as_number(offset) > end || end != NUMBER(log, log_end_offset) || !find_records(reading, row, log, offset)))
        return 0;
    row->is_listed = row->size || !reading->is_incremental || high_watermark != NUMBER(want, high_watermark) ||
                     NUMBER(log, log_start_offset) != NUMBER(want, log_start_offset);
    reading->listed += row->is_listed;
    return 1;
}

/* -- the response -- */

/* Writes a length prefix: a varint, or `size` bytes in non-flexible versions. -1 means null. */
static uint8_t *write_length(const Reading *reading, uint8_t *at, int size, int64_t length) {
    if (reading->version < FLEXIBLE_SINCE)
        return write_fixed(at, size, length);
    for (length++; length > 127; length >>= 7)
        *at++ = (uint8_t)(length | 128);
    *at++ = (uint8_t)length;
    return at;
}

static uint8_t *write_no_tags(const Reading *reading, uint8_t *at) {
    return reading->version < FLEXIBLE_SINCE ? at : write_fixed(at, 1, 0);
}

static uint8_t *write_bytes(uint8_t *at, const char *bytes, Py_ssize_t size) {
    while (size--)
        *at++ = (uint8_t)*bytes++;
    return at;
}

/* Mirrors `SegmentFile.peek`. After a failure, Python retries the read and reports the error. */
static int read_records(const Row *row, uint8_t *at, PyObject *real_file) {
    PyObject *file = GET(GET(GET(row->partition, log), active_segment), _file);
    int is_read = 0;
    if (HAS_DESCRIPTORS && (PyObject *)Py_TYPE(file) == real_file) {
        int fd = (int)NUMBER(file, _fd);
        Py_BEGIN_ALLOW_THREADS
        is_read = pread(fd, at, (size_t)row->size, row->position) == row->size;
        Py_END_ALLOW_THREADS
        return is_read;
    }
    PyObject *data = PyObject_CallMethod(file, "pread", "LL", (long long)row->size, (long long)row->position);
    if (!data && PyErr_ExceptionMatches(PyExc_OSError))
        report_failure(GET(row->partition, log));
    if ((is_read = data && PyBytes_Size(data) == row->size))
        write_bytes(at, PyBytes_AsString(data), row->size);
    Py_XDECREF(data);
    return is_read;
}

/* Writes one partition's entry. Returns NULL if its records cannot be read. */
static uint8_t *write_row(const Reading *reading, uint8_t *at, const Row *row, PyObject *real_file) {
    PyObject *log = GET(row->partition, log);
    at = write_fixed(write_fixed(at, 4, NUMBER(row->want, index)), 2, 0);
    at = write_fixed(write_fixed(at, 8, NUMBER(log, high_watermark)), 8, NUMBER(log, last_stable_offset));
    if (reading->version >= 5)
        at = write_fixed(at, 8, NUMBER(log, log_start_offset));
    at = write_length(reading, at, 4, reading->is_committed ? 0 : -1); /* no aborted transactions */
    if (reading->version >= 11)
        at = write_fixed(at, 4, -1); /* no preferred replica */
    at = write_length(reading, at, 4, row->size);
    return !row->size || read_records(row, at, real_file) ? write_no_tags(reading, at + row->size) : NULL;
}

/* Returns the first row at or after `index` that is listed in the response, or `count`. */
static Py_ssize_t next_listed(const Reading *reading, Py_ssize_t index) {
    while (index < reading->count && !reading->rows[index].is_listed)
        index++;
    return index;
}

/* Counts the adjacent listed rows of one topic in `rows`, and returns the first row of the next topic. */
static Py_ssize_t end_of_topic(const Reading *reading, Py_ssize_t index, Py_ssize_t *rows) {
    PyObject *topic = GET(reading->rows[index].want, topic);
    for (*rows = 0; index < reading->count; index = next_listed(reading, index + 1), ++*rows)
        if (*rows && PyObject_RichCompareBool(topic, GET(reading->rows[index].want, topic), Py_EQ) != 1)
            break;
    return index;
}

static uint8_t *write_topic(const Reading *reading, uint8_t *at, PyObject *topic) {
    Py_ssize_t size = 16;
    int has_id = reading->version >= TOPIC_IDS_SINCE;
    const char *bytes = has_id ? PyBytes_AsString(topic) : PyUnicode_AsUTF8AndSize(topic, &size);
    if (!bytes || size > 255 || (has_id && PyBytes_Size(topic) != 16))
        return NULL;
    return write_bytes(has_id ? at : write_length(reading, at, 2, size), bytes, size);
}

/* Writes the response body and returns its end, or returns NULL to decline. */
static uint8_t *write_response(const Reading *reading, uint8_t *at, int64_t session_id, PyObject *real_file) {
    Py_ssize_t topics = 0, rows;
    for (Py_ssize_t index = next_listed(reading, 0); index < reading->count; topics++)
        index = end_of_topic(reading, index, &rows);
    at = write_fixed(at, 4, 0); /* the throttle time */
    if (reading->version >= 7)
        at = write_fixed(write_fixed(at, 2, 0), 4, session_id);
    at = write_length(reading, at, 4, topics);
    for (Py_ssize_t index = next_listed(reading, 0); index < reading->count;) {
        end_of_topic(reading, index, &rows);
        if (!(at = write_topic(reading, at, GET(reading->rows[index].want, topic))))
            return NULL;
        for (at = write_length(reading, at, 4, rows); rows--; index = next_listed(reading, index + 1))
            if (!(at = write_row(reading, at, &reading->rows[index], real_file)))
                return NULL;
        at = write_no_tags(reading, at);
    }
    return write_no_tags(reading, at);
}

/* -- effects -- */

/* Caches the file position of the log end, so that `find_records` finds the next records there. */
static void remember_end(PyObject *log) {
    PyObject *segment = GET(log, active_segment), *positions = GET(GET(log, reader), _positions);
    if (PyDict_Size(positions) >= POSITIONS_KEPT)
        PyDict_Clear(positions);
    PyObject *end = PyTuple_Pack(2, segment, GET(segment, written_size));
    if (end)
        PyDict_SetItem(positions, GET(log, log_end_offset), end);
    Py_XDECREF(end);
}

/* Returns whether the position of the log end is not cached, but is certainly the end of the active segment. */
static int is_end_unknown(PyObject *log) {
    return PyDict_Contains(GET(GET(log, reader), _positions), GET(log, log_end_offset)) == 0 &&
           !PyList_Size(GET(log, pending_writes)) && !PyList_Size(GET(GET(log, truncation), cuts));
}

/* Moves the partition to the end of its session's order, so that the other partitions get their turn. */
static void move_to_end(const Row *row, PyObject *wants_of_session) {
    PyObject *want = Py_NewRef(row->want);
    if (PyDict_DelItem(wants_of_session, row->key) == 0)
        PyDict_SetItem(wants_of_session, row->key, want);
    Py_DECREF(want);
}

static void note_rows(const Reading *reading, PyObject *fetch, int has_responded) {
    PyObject *wants_of_session = reading->count > 1 && GET(fetch, session) != Py_None ? GET(fetch, wants) : NULL;
    for (const Row *row = reading->rows; row < reading->rows + reading->count && !PyErr_Occurred(); row++) {
        PyObject *log = GET(row->partition, log);
        if (!reading->is_follower) {
            SET(row->want, replica, row->partition);
            SET_NUMBER(row->partition, fetch_count, NUMBER(row->partition, fetch_count) + 1);
            SET_NUMBER(row->partition, bytes_out, NUMBER(row->partition, bytes_out) + row->size);
        }
        if (has_responded && row->is_listed) {
            SET(row->want, high_watermark, GET(log, high_watermark));
            SET(row->want, log_start_offset, GET(log, log_start_offset));
        }
        if (row->size || is_end_unknown(log))
            remember_end(log);
        if (row->size && wants_of_session && !PyErr_Occurred())
            move_to_end(row, wants_of_session);
    }
}

/* Returns the result of `fetch_small`, or NULL to decline, perhaps with an error. */
static PyObject *respond(Reading *reading, PyObject *fetch, PyObject *partitions, int may_wait, PyObject *real_file) {
    PyObject *key, *want;
    int64_t bytes_max = reading->bytes_left;
    for (Py_ssize_t at = 0; PyDict_Next(GET(fetch, wants), &at, &key, &want);) {
        Row *row = &reading->rows[reading->count++];
        row->key = Py_NewRef(key), row->want = want, row->partition = PyDict_GetItemWithError(partitions, key);
        if (!row->partition || !check_row(reading, row) || PyErr_Occurred())
            return NULL;
    }
    size_t size = (size_t)(bytes_max - reading->bytes_left);
    if (may_wait && !size) {
        note_rows(reading, fetch, 0);
        return PyBytes_FromStringAndSize("", 0);
    }
    uint8_t *begin = PyMem_Malloc(size + ROW_BYTES_MAX * (size_t)(reading->listed + 1));
    uint8_t *end = begin ? write_response(reading, begin, NUMBER(fetch, session_id), real_file) : NULL;
    PyObject *response = end && !PyErr_Occurred() ? PyBytes_FromStringAndSize((char *)begin, end - begin) : NULL;
    PyMem_Free(begin);
    if (response)
        note_rows(reading, fetch, 1);
    return response;
}

PyObject *native_fetch_small(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 7)
        return PyErr_Format(PyExc_TypeError, "fetch_small takes 7 arguments (%zd given)", given);
    PyObject *fetch = arguments[0], *response = NULL;
    Reading reading = {
        .version = as_number(arguments[2]),
        .bytes_left = as_number(arguments[4]) < RECORDS_BYTES_MAX ? as_number(arguments[4]) : RECORDS_BYTES_MAX,
        .is_committed = as_number(arguments[3]) == READ_COMMITTED,
        .is_follower = as_number(arguments[3]) == LOG_END,
        .is_incremental = GET(fetch, incremental) == Py_True,
    };
    Py_ssize_t count = PyDict_Size(GET(fetch, wants));
    if (!PyErr_Occurred() && (reading.rows = PyMem_Malloc((size_t)count * sizeof(Row)))) {
        response = respond(&reading, fetch, arguments[1], arguments[5] == Py_True, arguments[6]);
        while (reading.count)
            Py_DECREF(reading.rows[--reading.count].key);
        PyMem_Free(reading.rows);
    }
    if (PyErr_Occurred())
        Py_CLEAR(response);
    return response || PyErr_Occurred() ? response : Py_NewRef(Py_None);
}
