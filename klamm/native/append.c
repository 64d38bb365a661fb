/* The fast path of `Partition.append`, which is the reference implementation. It updates the Python objects directly.
 *
 * Only ordinary batches are appended here. The rest is declined and left to Python: errors, segment rolls, required
 * syncs, the first batch of a segment or a leader epoch, and whatever `producers.c` declines.
 */
#include "native.h"

#define OPENED_BYTES_MAX (1 << 20) /* the decompression limit per call from Python */

/* -- checks: each returns 0 to decline, perhaps with an error -- */

/* Checks that the active segment is open, has its indexes and timestamps loaded, and need not be rolled. */
int check_segment(const Append *append) {
    PyObject *segment = GET(append->log, active_segment), *config = GET(append->log, config);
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

/* Checks that the log is in this epoch, has no pending write or truncation, and that this append requires no sync. */
int check_log(const Append *append, int64_t leader_epoch) {
    PyObject *log = append->log, *flushing = GET(log, flushing), *epochs = GET(GET(log, epochs), _epochs);
    Py_ssize_t count = PyList_Size(epochs);
    int64_t synced_offset = NUMBER(flushing, synced_offset);
    if (PyList_Size(GET(log, pending_writes)) || PyList_Size(GET(GET(log, truncation), cuts)) ||
        count <= 0 || as_number(PyList_GetItem(epochs, count - 1)) != leader_epoch ||
        NUMBER(flushing, required_offset) > synced_offset ||
        append->last_offset - synced_offset >= NUMBER(GET(log, config), flush_messages) - 1 || PyErr_Occurred())
        return 0;
    return is_online(log);
}

/* Fills in where the batch would go, and checks that it can be appended there. */
int check_append(Append *append) {
    PyObject *partition = append->partition, *log = GET(partition, log), *config = GET(log, config);
    int64_t last_offset_delta = read_fixed(append->batch + LAST_OFFSET_DELTA, 4);
    append->log = log;
    append->first_offset = NUMBER(log, next_offset);
    append->position = NUMBER(GET(log, active_segment), size);
    if (last_offset_delta < 0 || append->first_offset > INT64_MAX - INT32_MAX)
        return 0;
    append->last_offset = append->first_offset + last_offset_delta;
    append->max_timestamp = read_fixed(append->batch + MAX_TIMESTAMP, 8);
    append->is_replicated = GET(partition, replication) != Py_None;
    int is_one_batch = read_fixed(append->batch + LENGTH, 4) + LOG_OVERHEAD == append->size;
    if (!is_one_batch || append->size > NUMBER(config, max_message_bytes))
        return 0;
    if (GET(config, is_log_append_time) != Py_False) /* Python must set the timestamps */
        return 0;
    if (PyObject_Size(GET(partition, isr)) < NUMBER(partition, min_insync_replicas))
        return 0;
    if (!check_log(append, NUMBER(partition, leader_epoch)) || !check_segment(append))
        return 0;
    return check_producer(append) && !PyErr_Occurred();
}

/* Mirrors `is_ordinary` in record_checks.py. */
int check_records(const Append *append, Checking *checking) {
    PyObject *config = GET(append->log, config);
    const uint8_t *batch = append->batch;
    int64_t codec = read_fixed(batch + ATTRIBUTES, 2) & ~TRANSACTIONAL, count = read_fixed(batch + COUNT, 4);
    if (read_fixed(batch + BASE_OFFSET, 8) || batch[MAGIC] != 2 || codec < 0 || codec > ZSTD ||
        count <= 0 || read_fixed(batch + LAST_OFFSET_DELTA, 4) != count - 1 ||
        (GET(config, target_codec) != Py_None && NUMBER(config, target_codec) != codec) ||
        crc32c(0, batch + ATTRIBUTES, append->size - ATTRIBUTES) != (uint32_t)read_fixed(batch + CRC, 4))
        return 0;
    Asked asked = {
        .count = count,
        .base_timestamp = read_fixed(batch + BASE_TIMESTAMP, 8),
        .length_max = INT32_MAX,
        .needs_keys = GET(config, is_compact) == Py_True,
        .has_exact_lengths = !codec,
    };
    if (__builtin_sub_overflow(checking->now_ms, NUMBER(config, message_timestamp_before_max_ms), &asked.earliest))
        return 0;
    if (__builtin_add_overflow(checking->now_ms, NUMBER(config, message_timestamp_after_max_ms), &asked.latest))
        asked.latest = INT64_MAX;
    Reader records = {batch + RECORDS, batch + append->size};
    PyObject *opened = NULL;
    if (codec) {
        asked.length_max = NUMBER(config, max_decompressed_message_bytes);
        if (checking->opened_bytes > OPENED_BYTES_MAX || PyErr_Occurred())
            return 0;
        char *bytes;
        Py_ssize_t size = records.end - records.at;
        PyObject *packed = PyBytes_FromStringAndSize((const char *)records.at, size);
        opened = PyObject_CallFunction(checking->open_small, "iN", (int)codec, packed);
        if (!opened || opened == Py_None || PyBytes_AsStringAndSize(opened, &bytes, &size) < 0) {
            Py_XDECREF(opened);
            return 0;
        }
        checking->opened_bytes += size;
        records = (Reader){(uint8_t *)bytes, (uint8_t *)bytes + size};
    }
    Found found = walk_records(&records, &asked);
    Py_XDECREF(opened);
    return found.verdict == SOUND && found.timestamp == read_fixed(batch + MAX_TIMESTAMP, 8);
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

/* Writes after the end of a log. If a request's first write fails, this takes the log directory offline, and Python
 * reports that. If a later one fails, Python acknowledges the earlier batches and then retries it. */
int write_to_log(const Append *append, PyObject *real_file, int is_first) {
    PyObject *segment = GET(append->log, active_segment), *file = GET(segment, _file);
    if (write_directly(append, file, real_file))
        return 1;
    PyObject *bytes = PyBytes_FromStringAndSize((char *)append->batch, append->size);
    int is_written = bytes && has_returned(PyObject_CallMethodObjArgs(file, NAME(pwrite), bytes, GET(segment, size), NULL));
    Py_XDECREF(bytes);
    if (!is_written && PyErr_ExceptionMatches(PyExc_OSError)) {
        if (is_first)
            report_failure(append->log);
        else
            PyErr_Clear();
    }
    return is_written;
}

/* Writes a leader's batch with its offset and epoch. */
int write_batch(const Append *append, PyObject *real_file, int is_first) {
    write_fixed(append->batch + BASE_OFFSET, 8, append->first_offset);
    write_fixed(append->batch + LEADER_EPOCH, 4, NUMBER(append->partition, leader_epoch));
    int is_written = write_to_log(append, real_file, is_first);
    write_fixed(append->batch + BASE_OFFSET, 8, 0); /* restore it in case Python takes over */
    return is_written;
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

void count_in_log(const Append *append) {
    PyObject *log = append->log;
    count_in_segment(append, GET(log, active_segment));
    if (PyErr_Occurred())
        return;
    SET_NUMBER(log, next_offset, append->last_offset + 1);
    SET(log, log_end_offset, GET(log, next_offset));
    if (append->entry && !PyErr_Occurred())
        count_in_producer(append, GET(log, producers), GET(log, next_offset));
}

void count_batch(const Append *append) {
    SET_NUMBER(append->partition, append_count, NUMBER(append->partition, append_count) + 1);
    SET_NUMBER(append->partition, bytes_in, NUMBER(append->partition, bytes_in) + append->size);
    count_in_log(append);
}

/* Mirrors the end of `Partition._appended`. With followers, it calls `_advance` if that has anything to do. */
int advance(PyObject *partition) {
    PyObject *replication = GET(partition, replication);
    if (replication != Py_None) {
        int only_a_fetch_can_advance =
            GET(partition, are_followers_told) == Py_True && PyTuple_Size(GET(replication, maximal_isr)) >= 2;
        if (only_a_fetch_can_advance || PyErr_Occurred())
            return 0;
        return has_returned(PyObject_CallMethodObjArgs(partition, NAME(_advance), NULL));
    }
    PyObject *log = GET(partition, log);
    SET(log, high_watermark, GET(log, log_end_offset));
    update_last_stable_offset(log, GET(log, log_end_offset));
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

PyObject *native_append(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 7)
        return PyErr_Format(PyExc_TypeError, "append takes 7 arguments (%zd given)", given);
    Checking checking = {.now_ms = as_number(arguments[2]), .open_small = arguments[5]};
    Py_buffer batch;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[1], &batch, PyBUF_WRITABLE) < 0)
        return NULL;
    Append append = {.partition = arguments[0], .batch = batch.buf, .size = batch.len, .is_client = arguments[3] == Py_True};
    int has_usual_size = RECORDS < batch.len && batch.len < GIL_BYTES;
    int is_ordinary = has_usual_size && check_append(&append) && (!append.is_client || check_records(&append, &checking));
    int is_appended = 0;
    if (is_ordinary && !PyErr_Occurred())
        is_appended = write_batch(&append, arguments[4], 1);
    PyObject *appended = NULL;
    if (is_appended)
        count_batch(&append);
    if (is_appended && !PyErr_Occurred()) {
        PyObject *fields = Py_BuildValue("((LLiOOO))", (long long)append.first_offset, (long long)append.last_offset, -1,
                                         GET(append.log, log_start_offset), Py_None, Py_False);
        if ((appended = new_tuple((PyTypeObject *)arguments[6], fields)))
            advance(append.partition);
    }
    PyBuffer_Release(&batch);
    if (PyErr_Occurred())
        Py_CLEAR(appended);
    return appended || PyErr_Occurred() ? appended : Py_NewRef(Py_None);
}
