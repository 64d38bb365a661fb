/* Serves the ordinary Produce requests of a read event: the native part of server/network/produce_shortcut.py.
 *
 * It does what `handlers/produce.py`, `Partition.produce` and `PartitionLog.append_as_leader` do, on their objects, and
 * they are its reference. A request is checked, then written, then counted. Whatever is not ordinary is declined before
 * anything is counted, and left to Python: all errors, duplicates, transactions, rolls, followers and required syncs,
 * and the first batch of a producer, a segment or a leader epoch.
 */
#include "native.h"

/* Positions in a record batch. */
enum {
    BASE_OFFSET = 0, LENGTH = 8, LEADER_EPOCH = 12, MAGIC = 16, CRC = 17, ATTRIBUTES = 21, LAST_OFFSET_DELTA = 23,
    BASE_TIMESTAMP = 27, MAX_TIMESTAMP = 35, PRODUCER_ID = 43, PRODUCER_EPOCH = 51, BASE_SEQUENCE = 53, COUNT = 57,
    RECORDS = 61,
};
/* The fields of a `ProducerStateEntry`. */
enum { ENTRY_ID, ENTRY_EPOCH, ENTRY_COORDINATOR_EPOCH, ENTRY_TIMESTAMP, ENTRY_TXN_FIRST_OFFSET, ENTRY_ROWS };
enum { ZSTD = 4, ZSTD_SINCE = 7, FLEXIBLE_SINCE = 9, TOPIC_IDS_SINCE = 13, BATCHES_KEPT = 5, SEQUENCE_MASK = 0x7FFFFFFF };

#define OPENED_BYTES_MAX (1 << 20) /* what one read event may decompress */

/* A batch that has passed the checks. It owns `partition`; `entry` belongs to that. */
typedef struct {
    PyObject *partition, *entry;
    uint8_t *batch;
    int64_t size, first_offset, last_offset, max_timestamp, position;
} Append;

typedef struct {
    PyObject *shortcut;
    int64_t version, now_ms, opened_bytes;
    int is_flexible, has_policies, has_woken;
    Reader request;
    uint8_t *response; /* its end so far; a response is never longer than its request */
    Append *appends;
    Py_ssize_t count;
} Serving;

/* These take the result of a call, which is NULL after an error. */
static int has_returned(PyObject *result) {
    Py_XDECREF(result);
    return result != NULL;
}

static int is_true(PyObject *result) {
    Py_XDECREF(result);
    return result == Py_True;
}

static int64_t number_of(PyObject *result) {
    int64_t number = result ? as_number(result) : -1;
    Py_XDECREF(result);
    return number;
}

/* -- the request -- */

/* The next `size` bytes; NULL if there are not so many. */
static const uint8_t *take(Reader *reader, int64_t size) {
    if (size < 0 || size > reader->end - reader->at)
        return NULL;
    reader->at += size;
    return reader->at - size;
}

/* The length of a string, an array or bytes, which has `size` bytes in older versions. -1: null; -2: not ordinary. */
static inline int64_t take_length(Serving *serving, int size) {
    const uint8_t *at;
    if (!serving->is_flexible)
        return (at = take(&serving->request, size)) ? read_fixed(at, size) : -2;
    int64_t value = 0;
    for (int shift = 0; shift <= 14 && (at = take(&serving->request, 1)); shift += 7) {
        value |= (*at & 127) << shift;
        if (*at < 128)
            return *at || !shift ? value - 1 : -2;
    }
    return -2;
}

static int has_no_tags(Serving *serving) {
    const uint8_t *at;
    return !serving->is_flexible || ((at = take(&serving->request, 1)) && !*at);
}

static int are_same(const uint8_t *one, const uint8_t *other, Py_ssize_t size) {
    while (size && *one++ == *other++)
        size--;
    return !size;
}

/* Lengths, names and indexes have the same bytes in the response. This copies what was read from `begin` on. */
static void repeat(Serving *serving, const uint8_t *begin) {
    uint8_t *at = serving->response;
    for (const uint8_t *end = serving->request.at; begin < end;)
        *at++ = *begin++;
    serving->response = at;
}

/* -- checks: each returns 0 to decline, perhaps with an error -- */

/* As `is_ordinary` in record_checks.py. */
static int check_records(Serving *serving, const Append *append, PyObject *config) {
    const uint8_t *batch = append->batch;
    int64_t codec = read_fixed(batch + ATTRIBUTES, 2), count = read_fixed(batch + COUNT, 4);
    if (read_fixed(batch + BASE_OFFSET, 8) || read_fixed(batch + LENGTH, 4) + 12 != append->size || batch[MAGIC] != 2 ||
        codec < 0 || codec > ZSTD || (codec == ZSTD && serving->version < ZSTD_SINCE) ||
        count <= 0 || read_fixed(batch + LAST_OFFSET_DELTA, 4) != count - 1 ||
        append->size > NUMBER(config, max_message_bytes) || GET(config, is_log_append_time) != Py_False ||
        (GET(config, target_codec) != Py_None && NUMBER(config, target_codec) != codec) ||
        crc32c(0, batch + ATTRIBUTES, append->size - ATTRIBUTES) != (uint32_t)read_fixed(batch + CRC, 4))
        return 0;
    Asked asked = {0, count, read_fixed(batch + BASE_TIMESTAMP, 8), 0, 0, INT32_MAX, GET(config, is_compact) == Py_True, !codec};
    if (__builtin_sub_overflow(serving->now_ms, NUMBER(config, message_timestamp_before_max_ms), &asked.earliest))
        return 0;
    if (__builtin_add_overflow(serving->now_ms, NUMBER(config, message_timestamp_after_max_ms), &asked.latest))
        asked.latest = INT64_MAX;
    Reader records = {batch + RECORDS, batch + append->size};
    PyObject *opened = NULL;
    if (codec) {
        asked.length_max = NUMBER(config, max_decompressed_message_bytes);
        if (serving->opened_bytes > OPENED_BYTES_MAX || PyErr_Occurred())
            return 0;
        char *bytes;
        Py_ssize_t size = records.end - records.at;
        PyObject *packed = PyBytes_FromStringAndSize((const char *)records.at, size);
        opened = PyObject_CallFunction(GET(serving->shortcut, open_small), "iN", (int)codec, packed);
        if (!opened || opened == Py_None || PyBytes_AsStringAndSize(opened, &bytes, &size) < 0) {
            Py_XDECREF(opened);
            return 0;
        }
        serving->opened_bytes += size;
        records = (Reader){(uint8_t *)bytes, (uint8_t *)bytes + size};
    }
    Found found = walk_records(&records, &asked);
    Py_XDECREF(opened);
    return found.verdict == SOUND && found.timestamp == append->max_timestamp;
}

static int64_t number_at(PyObject *tuple, Py_ssize_t index) {
    PyObject *item = tuple ? PyTuple_GetItem(tuple, index) : NULL;
    return item ? as_number(item) : -1;
}

/* The batch follows the last one of a known producer, outside of a transaction. */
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

/* The active segment is open, has all that an append needs in memory, and need not be rolled. */
static int check_segment(Append *append, PyObject *segment, PyObject *config) {
    append->position = NUMBER(segment, size);
    if (append->position <= 0 || GET(segment, _file) == Py_None || GET(segment, _max_timestamp) == Py_None ||
        GET(segment, rolling_timestamp) == Py_None || GET(segment, _offset_index) == Py_None)
        return 0;
    int64_t first_ms = NUMBER(segment, rolling_timestamp), due_ms;
    return first_ms >= 0 && GET(segment, is_index_full) == Py_False &&
           append->position + append->size <= NUMBER(config, segment_bytes) &&
           append->last_offset - NUMBER(segment, base_offset) <= INT32_MAX &&
           !__builtin_sub_overflow(NUMBER(config, max_segment_ms), NUMBER(segment, roll_jitter_ms), &due_ms) &&
           append->max_timestamp >= 0 && append->max_timestamp - first_ms <= due_ms;
}

/* Nothing is under way in the log, and it requires no sync. */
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
    PyObject *failure = PyObject_GetAttr(GET(log, log_dir), NAME(failure));
    Py_XDECREF(failure);
    return failure == Py_None;
}

static int check_append(Serving *serving, Append *append) {
    PyObject *partition = append->partition, *log = GET(partition, log), *config = GET(log, config);
    return GET(partition, replication) == Py_None && GET(partition, is_internal) == Py_False &&
           !NUMBER(partition, _checks_under_way) &&
           NUMBER(partition, min_insync_replicas) <= PyObject_Size(GET(partition, isr)) &&
           check_records(serving, append, config) && check_log(append, log, config) &&
           check_segment(append, GET(log, active_segment), config) && check_producer(append, log) && !PyErr_Occurred();
}

static void respond_for(Serving *serving, const Append *append) {
    uint8_t *at = write_fixed(serving->response, 2, 0);
    at = write_fixed(at, 8, append->first_offset);
    at = write_fixed(at, 8, -1); /* no log append time */
    if (serving->version >= 5)
        at = write_fixed(at, 8, NUMBER(GET(append->partition, log), log_start_offset));
    if (serving->version >= 8) /* no record errors, no message, no tags */
        at = serving->is_flexible ? write_fixed(at, 3, 0x010000) : write_fixed(at, 6, 0xFFFF);
    serving->response = at;
}

static int check_partition(Serving *serving, PyObject *topic) {
    const uint8_t *index_at = take(&serving->request, 4);
    if (!index_at)
        return 0;
    repeat(serving, index_at);
    int64_t size = take_length(serving, 4);
    uint8_t *batch = (uint8_t *)take(&serving->request, size);
    if (!batch || size <= RECORDS || !has_no_tags(serving))
        return 0;
    PyObject *index = PyLong_FromLongLong(read_fixed(index_at, 4)), *key = index ? PyTuple_Pack(2, topic, index) : NULL;
    PyObject *partition = key ? PyDict_GetItemWithError(GET(serving->shortcut, partitions), key) : NULL;
    Py_XDECREF(index);
    Py_XDECREF(key);
    for (Py_ssize_t i = 0; i < serving->count; i++)
        if (serving->appends[i].partition == partition)
            return 0;
    if (!partition)
        return 0;
    Py_INCREF(partition);
    Append *append = &serving->appends[serving->count++];
    append->partition = partition, append->entry = NULL;
    append->batch = batch, append->size = size, append->max_timestamp = read_fixed(batch + MAX_TIMESTAMP, 8);
    if (!check_append(serving, append))
        return 0;
    respond_for(serving, append);
    return 1;
}

static int is_allowed(Serving *serving, PyObject *topic) {
    return !serving->has_policies || is_true(PyObject_CallMethodObjArgs(serving->shortcut, NAME(allows_topic), topic, NULL));
}

static int check_topic(Serving *serving) {
    const uint8_t *begin = serving->request.at;
    int has_id = serving->version >= TOPIC_IDS_SINCE;
    int64_t size = has_id ? 16 : take_length(serving, 2);
    const char *name = (const char *)take(&serving->request, size);
    int64_t count = name ? take_length(serving, 4) : 0;
    if (count <= 0)
        return 0;
    repeat(serving, begin);
    /* The names of topics are ASCII, so other bytes find none. */
    PyObject *topic = has_id ? PyBytes_FromStringAndSize(name, 16) : PyUnicode_DecodeLatin1(name, size, NULL);
    Py_ssize_t earlier = serving->count;
    int is_ordinary = topic && is_allowed(serving, topic);
    while (is_ordinary && count--)
        is_ordinary = check_partition(serving, topic);
    Py_XDECREF(topic);
    for (Py_ssize_t i = 0; is_ordinary && i < earlier; i++) /* the response would name a repeated topic once */
        is_ordinary = !PyObject_RichCompareBool(GET(serving->appends[i].partition, topic),
                                                GET(serving->appends[earlier].partition, topic), Py_EQ);
    if (is_ordinary && serving->is_flexible)
        *serving->response++ = 0;
    return is_ordinary && has_no_tags(serving);
}

/* Checks the body of a request, and writes its response. */
static int check_request(Serving *serving, int64_t correlation_id) {
    const uint8_t *acks_at = take_length(serving, 2) == -1 ? take(&serving->request, 6) : NULL; /* and the timeout */
    int64_t acks = acks_at ? read_fixed(acks_at, 2) : 2, count = take_length(serving, 4);
    if (acks < -1 || acks > 1 || count <= 0)
        return 0;
    uint8_t *begin = serving->response;
    serving->response = write_fixed(begin + 4, 4, correlation_id);
    if (serving->is_flexible)
        *serving->response++ = 0;
    repeat(serving, acks_at + 6);
    while (count--)
        if (!check_topic(serving))
            return 0;
    serving->response = write_fixed(serving->response, 4, 0); /* the throttle time */
    if (serving->is_flexible)
        *serving->response++ = 0;
    write_fixed(begin, 4, serving->response - begin - 4);
    if (!acks)
        serving->response = begin;
    return has_no_tags(serving) && serving->request.at == serving->request.end && !PyErr_Occurred();
}

/* -- effects -- */

/* As `RealFile.pwrite`, without Python. 0 for another kind of file, and after a failure: its own method tries again. */
static int write_directly(const Serving *serving, PyObject *file, const Append *append) {
    int is_written = 0;
#ifndef _WIN32
    if ((PyObject *)Py_TYPE(file) == GET(serving->shortcut, real_file)) {
        int fd = (int)NUMBER(file, _fd);
        Py_BEGIN_ALLOW_THREADS
        is_written = pwrite(fd, append->batch, (size_t)append->size, append->position) == append->size;
        Py_END_ALLOW_THREADS
    }
#endif
    return is_written;
}

/* Writes a batch beyond the end of its log. A failure takes the log directory offline, which Python then reports. */
static int write_batch(const Serving *serving, const Append *append) {
    PyObject *log = GET(append->partition, log), *segment = GET(log, active_segment), *file = GET(segment, _file);
    write_fixed(append->batch + BASE_OFFSET, 8, append->first_offset);
    write_fixed(append->batch + LEADER_EPOCH, 4, NUMBER(append->partition, leader_epoch));
    int is_written = write_directly(serving, file, append);
    if (!is_written) {
        PyObject *bytes = PyBytes_FromStringAndSize((char *)append->batch, append->size);
        is_written = bytes && has_returned(PyObject_CallMethodObjArgs(file, NAME(pwrite), bytes, GET(segment, size), NULL));
        Py_XDECREF(bytes);
    }
    write_fixed(append->batch + BASE_OFFSET, 8, 0); /* as the client has sent it */
    if (is_written)
        return 1;
    if (PyErr_ExceptionMatches(PyExc_OSError)) {
        PyObject *type, *error, *traceback;
        PyErr_Fetch(&type, &error, &traceback);
        PyErr_NormalizeException(&type, &error, &traceback);
        has_returned(PyObject_CallMethodObjArgs(GET(log, log_dir), NAME(fail), error, NULL));
        Py_XDECREF(type);
        Py_XDECREF(error);
        Py_XDECREF(traceback);
    }
    return 0;
}

/* As `ProducerState.append`. The batch is committed at once, so no step is kept to undo it or an earlier one. */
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

/* As `LogSegment.append`, which is called if the batch gets an index entry. */
static void count_in_segment(const Append *append, PyObject *segment) {
    int64_t unindexed = NUMBER(segment, bytes_since_index_entry);
    if (unindexed > NUMBER(segment, index_interval_bytes)) {
        long long size = append->size, last_offset = append->last_offset, max_timestamp = append->max_timestamp;
        if (!has_returned(PyObject_CallMethod(segment, "append", "LLL", size, last_offset, max_timestamp)))
            return;
    } else {
        if (append->max_timestamp > NUMBER(segment, _max_timestamp)) {
            SET_NUMBER(segment, _max_timestamp, append->max_timestamp);
            SET_NUMBER(segment, max_timestamp_offset, append->last_offset);
        }
        SET_NUMBER(segment, bytes_since_index_entry, unindexed + append->size);
        SET_NUMBER(segment, size, append->position + append->size);
    }
    SET(segment, written_size, GET(segment, size));
}

static void count_batch(const Append *append) {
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

/* As `Partition._advance`, which is called if there are transactions or a coordinator. Returns whether to wake. */
static int advance(PyObject *partition) {
    PyObject *log = GET(partition, log), *producers = GET(log, producers), *end_offset = GET(log, log_end_offset);
    if (PyDict_Size(GET(producers, _ongoing)) || PyDict_Size(GET(producers, _unreplicated)) ||
        PyList_Size(GET(partition, _commit_callbacks)))
        return !PyErr_Occurred() && has_returned(PyObject_CallMethodObjArgs(partition, NAME(_advance), NULL));
    SET(log, high_watermark, end_offset);
    SET(log, last_stable_offset, end_offset);
    SET(producers, high_watermark, end_offset);
    return PyDict_Size(GET(partition, waiters)) > 0 &&
           has_returned(PyObject_CallFunctionObjArgs(GET(partition, _wake_later), partition, NULL));
}

/* Returns 1 if the request is complete, and 0 if it is declined or an error is set. */
static int serve_request(Serving *serving, int64_t correlation_id) {
    int is_served = check_request(serving, correlation_id);
    for (Py_ssize_t i = 0; is_served && i < serving->count; i++)
        is_served = write_batch(serving, &serving->appends[i]);
    for (Py_ssize_t i = 0; is_served && i < serving->count && !PyErr_Occurred(); i++)
        count_batch(&serving->appends[i]);
    for (Py_ssize_t i = 0; is_served && i < serving->count && !PyErr_Occurred(); i++)
        serving->has_woken |= advance(serving->appends[i].partition);
    while (serving->count)
        Py_DECREF(serving->appends[--serving->count].partition);
    return is_served && !PyErr_Occurred();
}

/* Serves the frames that have the shortcut's header, up to the first one that it declines. */
static void serve_frames(Serving *serving, Reader *frames) {
    PyObject *shortcut = serving->shortcut, *header = GET(shortcut, header), *count = GET(header, count);
    int64_t size_max = NUMBER(shortcut, size_max), served = 0;
    char *client;
    Py_ssize_t client_size;
    serving->version = NUMBER(header, version);
    serving->is_flexible = serving->version >= FLEXIBLE_SINCE;
    serving->has_policies = GET(GET(shortcut, broker), policies) != Py_None;
    if (PyErr_Occurred() || PyBytes_AsStringAndSize(GET(header, data), &client, &client_size) < 0)
        return;
    while (frames->end - frames->at >= 4) {
        int64_t size = read_fixed(frames->at, 4);
        const uint8_t *frame = frames->at + 4;
        uint8_t *response = serving->response;
        if (size < 8 + client_size || size > size_max || size > frames->end - frame ||
            read_fixed(frame, 4) != serving->version || /* the key of Produce is 0 */
            !are_same(frame + 8, (uint8_t *)client, client_size))
            break;
        if (!served) {
            if (serving->has_policies && !is_true(PyObject_CallMethodObjArgs(shortcut, NAME(is_undisturbed), NULL)))
                break;
            serving->now_ms = number_of(PyObject_CallNoArgs(GET(shortcut, now_ms)));
        }
        serving->request = (Reader){frame + 8 + client_size, frame + size};
        if (PyErr_Occurred() || !serve_request(serving, read_fixed(frame + 4, 4))) {
            serving->response = response;
            break;
        }
        frames->at = frame + size;
        served++;
    }
    if (served && !PyErr_Occurred())
        SET_NUMBER(count, requests, NUMBER(count, requests) + served);
}

/* As `Stream.write`. What it has not sent is left in `responses`. */
static void send_directly(PyObject *shortcut, Reader *responses) {
#ifndef _WIN32
    int fd = (int)NUMBER(shortcut, fd);
    if (fd >= 0 && !number_of(PyObject_CallNoArgs(GET(shortcut, unsent_bytes)))) {
        ssize_t sent = write(fd, responses->at, (size_t)(responses->end - responses->at));
        responses->at += sent > 0 ? sent : 0;
    }
#endif
}

PyObject *native_serve_produce(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 4)
        return PyErr_Format(PyExc_TypeError, "serve_produce takes 4 arguments (%zd given)", given);
    Py_ssize_t size = PyLong_AsSsize_t(arguments[2]);
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[1], &data, PyBUF_WRITABLE) < 0)
        return NULL;
    size_t appends_size = (size_t)size / RECORDS * sizeof(Append);
    uint8_t *memory = size >= 0 && size <= data.len ? PyMem_Malloc(appends_size + (size_t)size) : NULL;
    if (!memory) {
        PyBuffer_Release(&data);
        return PyErr_Format(PyExc_MemoryError, "no room to serve %zd bytes", size);
    }
    Serving serving;
    serving.shortcut = arguments[0], serving.opened_bytes = serving.count = serving.has_woken = 0;
    serving.appends = (void *)memory, serving.response = memory + appends_size;
    Reader frames = {data.buf, (uint8_t *)data.buf + size};
    serve_frames(&serving, &frames);
    Reader responses = {memory + appends_size, serving.response};
    if (responses.at < responses.end && frames.at == frames.end && !PyErr_Occurred())
        send_directly(serving.shortcut, &responses);
    if (responses.at < responses.end && !PyErr_Occurred()) {
        PyObject *rest = PyBytes_FromStringAndSize((const char *)responses.at, responses.end - responses.at);
        if (rest)
            PyList_Append(arguments[3], rest);
        Py_XDECREF(rest);
    }
    int is_done = frames.at == frames.end && responses.at == responses.end && !serving.has_woken;
    Py_ssize_t position = is_done ? -1 : frames.at - (uint8_t *)data.buf;
    PyMem_Free(memory);
    PyBuffer_Release(&data);
    return PyErr_Occurred() ? NULL : PyLong_FromSsize_t(position);
}
