/* The fast path of `Partition.append`, which is the reference implementation. It updates the Python objects directly.
 *
 * Only ordinary batches are appended here. The rest is declined and left to Python: errors, duplicates, transactions,
 * segment rolls, followers, required syncs, and the first batch of a producer, a segment or a leader epoch.
 */
#include "native.h"

/* The fields of a `ProducerStateEntry`. */
enum { ENTRY_ID, ENTRY_EPOCH, ENTRY_COORDINATOR_EPOCH, ENTRY_TIMESTAMP, ENTRY_TXN_FIRST_OFFSET, ENTRY_ROWS };
enum { BATCHES_KEPT = 5, SEQUENCE_MASK = 0x7FFFFFFF };

/* -- checks: each returns 0 to decline, perhaps with an error -- */

static int64_t number_at(PyObject *tuple, Py_ssize_t index) {
    PyObject *item = tuple ? PyTuple_GetItem(tuple, index) : NULL;
    return item ? as_number(item) : -1;
}

/* Checks that an idempotent batch has a known producer's next sequence number, with no transaction open. */
static int check_producer(Append *append, PyObject *log) {
    int64_t id = read_fixed(append->batch + PRODUCER_ID, 8);
    if (id < 0)
        return 1;
    PyObject *key = PyLong_FromLongLong(id);
    PyObject *entry = append->entry = key ? PyDict_GetItemWithError(GET(GET(log, producers), producers), key) : NULL;
    Py_XDECREF(key);
    PyObject *rows = entry ? PyTuple_GetItem(entry, ENTRY_ROWS) : NULL;
    Py_ssize_t count = rows ? PyTuple_Size(rows) : 0;
    return count > 0 && number_at(entry, ENTRY_EPOCH) == read_fixed(append->batch + PRODUCER_EPOCH, 2) &&
           number_at(entry, ENTRY_TXN_FIRST_OFFSET) == -1 &&
           ((number_at(PyTuple_GetItem(rows, count - 1), 0) + 1) & SEQUENCE_MASK) == read_fixed(append->batch + BASE_SEQUENCE, 4);
}

/* Checks that the active segment is open, has its indexes and timestamps loaded, and need not be rolled. */
static int check_segment(Append *append, PyObject *segment, PyObject *config) {
    append->position = NUMBER(segment, size);
    if (append->position <= 0 || GET(segment, _file) == Py_None || GET(segment, _max_timestamp) == Py_None ||
        GET(segment, rolling_timestamp) == Py_None || GET(segment, _offset_index) == Py_None ||
        GET(segment, _time_index) == Py_None)
        return 0;
    int64_t first_ms = NUMBER(segment, rolling_timestamp), due_ms;
    return first_ms >= 0 && GET(segment, is_index_full) == Py_False &&
           append->position + append->size <= NUMBER(config, segment_bytes) &&
           append->last_offset - NUMBER(segment, base_offset) <= INT32_MAX &&
           !__builtin_sub_overflow(NUMBER(config, max_segment_ms), NUMBER(segment, roll_jitter_ms), &due_ms) &&
           append->max_timestamp >= 0 && append->max_timestamp - first_ms <= due_ms;
}

int is_online(PyObject *log) {
    PyObject *failure = PyObject_GetAttr(GET(log, log_dir), NAME(failure));
    Py_XDECREF(failure);
    return failure == Py_None;
}

/* Checks that the log has no pending write or truncation, and that this append requires no sync. */
static int check_log(Append *append, PyObject *log, PyObject *config) {
    PyObject *flushing = GET(log, flushing), *epochs = GET(GET(log, epochs), _epochs);
    Py_ssize_t count = PyList_Size(epochs);
    int64_t synced_offset = NUMBER(flushing, synced_offset);
    append->first_offset = NUMBER(log, next_offset);
    if (append->first_offset > INT64_MAX - INT32_MAX)
        return 0;
    append->last_offset = append->first_offset + read_fixed(append->batch + LAST_OFFSET_DELTA, 4);
    if (PyList_Size(GET(log, pending_writes)) || PyList_Size(GET(GET(log, truncation), cuts)) ||
        count <= 0 || as_number(PyList_GetItem(epochs, count - 1)) != NUMBER(append->partition, leader_epoch) ||
        NUMBER(flushing, required_offset) > synced_offset ||
        append->last_offset - synced_offset >= NUMBER(config, flush_messages) - 1 || PyErr_Occurred())
        return 0;
    return is_online(log);
}

int check_append(Append *append) {
    PyObject *partition = append->partition, *log = GET(partition, log), *config = GET(log, config);
    append->entry = NULL, append->max_timestamp = read_fixed(append->batch + MAX_TIMESTAMP, 8);
    return read_fixed(append->batch + LENGTH, 4) + 12 == append->size && append->size <= NUMBER(config, max_message_bytes) &&
           GET(config, is_log_append_time) == Py_False && GET(partition, replication) == Py_None &&
           NUMBER(partition, min_insync_replicas) <= PyObject_Size(GET(partition, isr)) && check_log(append, log, config) &&
           check_segment(append, GET(log, active_segment), config) && check_producer(append, log) && !PyErr_Occurred();
}

/* -- effects -- */

void report_failure(PyObject *log) {
    PyObject *type, *error, *traceback;
    PyErr_Fetch(&type, &error, &traceback);
    PyErr_NormalizeException(&type, &error, &traceback);
    has_returned(PyObject_CallMethodObjArgs(GET(log, log_dir), NAME(fail), error, NULL));
    Py_XDECREF(type);
    Py_XDECREF(error);
    Py_XDECREF(traceback);
}

/* Writes like `RealFile.pwrite`. Returns 0 on failure or for another file class; the caller then calls its method. */
static int write_directly(const Append *append, PyObject *file, PyObject *real_file) {
    int is_written = 0;
    if (HAS_DESCRIPTORS && (PyObject *)Py_TYPE(file) == real_file) {
        int fd = (int)NUMBER(file, _fd);
        Py_BEGIN_ALLOW_THREADS
        is_written = pwrite(fd, append->batch, (size_t)append->size, append->position) == append->size;
        Py_END_ALLOW_THREADS
    }
    return is_written;
}

/* Writes a batch after the end of its log. If a request's first batch fails, this takes the log directory offline, and
 * Python reports that. If a later batch fails, Python acknowledges the earlier batches and then retries it. */
int write_batch(const Append *append, PyObject *real_file, int is_first) {
    PyObject *log = GET(append->partition, log), *segment = GET(log, active_segment), *file = GET(segment, _file);
    write_fixed(append->batch + BASE_OFFSET, 8, append->first_offset);
    write_fixed(append->batch + LEADER_EPOCH, 4, NUMBER(append->partition, leader_epoch));
    int is_written = write_directly(append, file, real_file);
    if (!is_written) {
        PyObject *bytes = PyBytes_FromStringAndSize((char *)append->batch, append->size);
        is_written = bytes && has_returned(PyObject_CallMethodObjArgs(file, NAME(pwrite), bytes, GET(segment, size), NULL));
        Py_XDECREF(bytes);
    }
    write_fixed(append->batch + BASE_OFFSET, 8, 0); /* restore it in case Python takes over */
    if (!is_written && PyErr_ExceptionMatches(PyExc_OSError)) {
        if (is_first)
            report_failure(log);
        else
            PyErr_Clear();
    }
    return is_written;
}

/* Mirrors `ProducerState.append`. The batch is committed immediately, so no undo steps are kept. */
static void count_in_producer(const Append *append, PyObject *producers, PyObject *end_offset) {
    PyObject *entry = append->entry, *former = PyTuple_GetItem(entry, ENTRY_ROWS), *id = PyTuple_GetItem(entry, ENTRY_ID);
    Py_ssize_t count = PyTuple_Size(former), kept = count < BATCHES_KEPT ? count : BATCHES_KEPT - 1;
    long long delta = append->last_offset - append->first_offset;
    long long sequence = (read_fixed(append->batch + BASE_SEQUENCE, 4) + delta) & SEQUENCE_MASK;
    PyObject *row = Py_BuildValue("LLLL", sequence, (long long)append->last_offset, delta, (long long)append->max_timestamp);
    PyObject *rows = row ? PyTuple_New(kept + 1) : NULL, *fields = NULL, *arguments = NULL, *next = NULL;
    if (rows) {
        for (Py_ssize_t i = 0; i <= kept; i++)
            PyTuple_SetItem(rows, i, Py_NewRef(i < kept ? PyTuple_GetItem(former, count - kept + i) : row));
        fields = PyTuple_Pack(6, id, PyTuple_GetItem(entry, ENTRY_EPOCH), PyTuple_GetItem(entry, ENTRY_COORDINATOR_EPOCH),
                              PyTuple_GetItem(row, 3), PyTuple_GetItem(entry, ENTRY_TXN_FIRST_OFFSET), rows);
    }
    if (fields && (arguments = PyTuple_Pack(1, fields)))
        next = ((newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new))(Py_TYPE(entry), arguments, NULL);
    if (next && PyDict_SetItem(GET(producers, producers), id, next) == 0) {
        SET(producers, map_end_offset, end_offset);
        SET(producers, _known_from, end_offset);
        if (PyObject_Size(GET(producers, _steps)) > 0)
            has_returned(PyObject_CallMethodObjArgs(GET(producers, _steps), NAME(clear), NULL));
    }
    Py_XDECREF(row);
    Py_XDECREF(rows);
    Py_XDECREF(fields);
    Py_XDECREF(arguments);
    Py_XDECREF(next);
}

/* Mirrors `IndexEntries._append`. Returns the number of entries. */
static Py_ssize_t add_entry(PyObject *index, int64_t key, int64_t value) {
    PyObject *arrays[] = {GET(index, _keys), GET(index, _values)};
    Py_ssize_t count = PyObject_Size(arrays[0]);
    if (GET(index, _dirty_from) == Py_None)
        SET_NUMBER(index, _dirty_from, count);
    for (int i = 0; i < 2 && !PyErr_Occurred(); i++) {
        PyObject *number = PyLong_FromLongLong(i ? value : key);
        has_returned(number ? PyObject_CallMethodObjArgs(arrays[i], NAME(append), number, NULL) : NULL);
        Py_XDECREF(number);
    }
    return count + 1;
}

/* Mirrors `LogSegment._index`. */
static void count_in_indexes(const Append *append, PyObject *segment) {
    PyObject *times = GET(segment, _time_index);
    int64_t base_offset = NUMBER(segment, base_offset), bytes_max = NUMBER(segment, index_bytes_max);
    Py_ssize_t offsets = add_entry(GET(segment, _offset_index), append->last_offset - base_offset, append->position);
    Py_ssize_t count = PyObject_Size(GET(times, _keys));
    int64_t last_ms = count > 0 ? number_of(PySequence_GetItem(GET(times, _keys), count - 1)) : -1;
    if (NUMBER(segment, _max_timestamp) > last_ms)
        count = add_entry(times, NUMBER(segment, _max_timestamp), NUMBER(segment, max_timestamp_offset) - base_offset);
    SET(segment, is_index_full, offsets >= bytes_max / 8 || count >= bytes_max / 12 - 1 ? Py_True : Py_False);
}

/* Mirrors `LogSegment.append`. */
static void count_in_segment(const Append *append, PyObject *segment) {
    int64_t unindexed = NUMBER(segment, bytes_since_index_entry);
    if (append->max_timestamp > NUMBER(segment, _max_timestamp)) {
        SET_NUMBER(segment, _max_timestamp, append->max_timestamp);
        SET_NUMBER(segment, max_timestamp_offset, append->last_offset);
    }
    if (unindexed > NUMBER(segment, index_interval_bytes)) {
        count_in_indexes(append, segment);
        unindexed = 0;
    }
    SET_NUMBER(segment, bytes_since_index_entry, unindexed + append->size);
    SET_NUMBER(segment, size, append->position + append->size);
    SET(segment, written_size, GET(segment, size));
}

void count_batch(const Append *append) {
    PyObject *partition = append->partition, *log = GET(partition, log);
    count_in_segment(append, GET(log, active_segment));
    if (PyErr_Occurred())
        return;
    SET_NUMBER(log, next_offset, append->last_offset + 1);
    SET(log, log_end_offset, GET(log, next_offset));
    SET_NUMBER(partition, append_count, NUMBER(partition, append_count) + 1);
    SET_NUMBER(partition, bytes_in, NUMBER(partition, bytes_in) + append->size);
    if (append->entry && !PyErr_Occurred())
        count_in_producer(append, GET(log, producers), GET(log, next_offset));
}

/* Mirrors `Partition._advance`, and calls that method if there are transactions. */
int advance(PyObject *partition) {
    PyObject *log = GET(partition, log), *producers = GET(log, producers), *end_offset = GET(log, log_end_offset);
    if (PyDict_Size(GET(producers, _ongoing)) || PyDict_Size(GET(producers, _unreplicated)))
        return !PyErr_Occurred() && has_returned(PyObject_CallMethodObjArgs(partition, NAME(_advance), NULL));
    SET(log, high_watermark, end_offset);
    SET(log, last_stable_offset, end_offset);
    SET(producers, high_watermark, end_offset);
    Py_ssize_t called = 0;
    for (; !PyErr_Occurred() && called < PyList_Size(GET(partition, _commit_callbacks)); called++) {
        PyObject *callback = Py_NewRef(PyList_GetItem(GET(partition, _commit_callbacks), called));
        PyObject *offset = Py_NewRef(GET(log, high_watermark));
        has_returned(PyObject_CallFunctionObjArgs(callback, offset, NULL));
        Py_DECREF(callback);
        Py_DECREF(offset);
    }
    if (PyErr_Occurred() || !PyDict_Size(GET(partition, waiters)))
        return called > 0;
    return has_returned(PyObject_CallFunctionObjArgs(GET(partition, _wake_later), partition, NULL));
}

PyObject *native_append_own(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 3)
        return PyErr_Format(PyExc_TypeError, "append_own takes 3 arguments (%zd given)", given);
    Py_buffer batch;
    if (PyObject_GetBuffer(arguments[1], &batch, PyBUF_WRITABLE) < 0)
        return NULL;
    Append append = {.partition = arguments[0], .batch = batch.buf, .size = batch.len};
    int is_appended = RECORDS < batch.len && batch.len < GIL_BYTES && read_fixed(append.batch + PRODUCER_ID, 8) < 0 &&
                      !read_fixed(append.batch + BASE_OFFSET, 8) && read_fixed(append.batch + LAST_OFFSET_DELTA, 4) >= 0 &&
                      check_append(&append) && write_batch(&append, arguments[2], 1);
    if (is_appended)
        count_batch(&append);
    if (is_appended && !PyErr_Occurred())
        advance(append.partition);
    PyBuffer_Release(&batch);
    if (PyErr_Occurred())
        return NULL;
    return is_appended ? Py_BuildValue("LL", (long long)append.first_offset, (long long)append.last_offset) : Py_NewRef(Py_None);
}
