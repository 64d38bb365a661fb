/* Serves the ordinary Produce requests of a read event: the native part of server/network/produce_shortcut.py.
 *
 * `handlers/produce.py` is the reference implementation. All batches of a request are checked, then written, and then
 * counted in the log's state (`append.c`). Anything unusual is declined before that state changes, and left to Python:
 * all errors, transactions that this broker's coordinator cannot confirm at once, and whatever `append.c` declines.
 */
#include "native.h"

#define ALL_DONE (-1) /* as in server/network/connection.py */

enum { PRODUCE_KEY = 0 };
enum { ZSTD_SINCE = 7, FLEXIBLE_SINCE = 9, ADDS_SINCE = 12, TOPIC_IDS_SINCE = 13, ACKS_ALL = -1 };

typedef struct {
    PyObject *shortcut;
    Checking checking;
    int64_t version, acks, timeout_ms, served;
    PyObject *ends; /* a list of (partition, end offset) if the served request must wait for followers, or NULL */
    int is_flexible, has_policies, has_woken;
    PyObject *transactional_id; /* of the current request, or NULL */
    const uint8_t *producer; /* the id and epoch in the request's first transactional batch, or NULL */
    Reader request;
    uint8_t *response; /* the write position; a response is never longer than its request */
    Append *appends;
    Py_ssize_t count;
    Outline outline; /* the served requests, for the request log; all NULL if there is none */
} Serving;

/* -- the request -- */

/* Consumes and returns the next `size` bytes, or returns NULL if fewer are left. */
static const uint8_t *take(Reader *reader, int64_t size) {
    if (size < 0 || size > reader->end - reader->at)
        return NULL;
    reader->at += size;
    return reader->at - size;
}

/* Reads a length prefix: a varint, or `size` bytes in non-flexible versions. Returns -1 for null, -2 to decline. */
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

/* Copies the request bytes read since `begin` to the response, which encodes lengths, names and indexes alike. */
static void repeat(Serving *serving, const uint8_t *begin) {
    uint8_t *at = serving->response;
    for (const uint8_t *end = serving->request.at; begin < end;)
        *at++ = *begin++;
    serving->response = at;
}

/* -- checks: each returns 0 to decline, perhaps with an error -- */

static void respond_for(Serving *serving, const Append *append) {
    uint8_t *at = write_fixed(serving->response, 2, 0);
    at = write_fixed(at, 8, append->first_offset);
    at = write_fixed(at, 8, -1); /* no log append time */
    if (serving->version >= 5)
        at = write_fixed(at, 8, NUMBER(append->log, log_start_offset));
    if (serving->is_flexible) {
        *at++ = 1; /* no record errors: an empty compact array */
        *at++ = 0; /* no error message: a null compact string */
        *at++ = 0; /* no tags */
    } else if (serving->version >= 8) {
        at = write_fixed(at, 4, 0);  /* no record errors: an empty array */
        at = write_fixed(at, 2, -1); /* no error message: a null string */
    }
    serving->response = at;
}

/* Checks that a transactional batch has the same producer as the request's others. */
static int check_transaction(Serving *serving, const Append *append) {
    if (!serving->producer)
        serving->producer = append->batch + PRODUCER_ID;
    return serving->transactional_id && are_same(serving->producer, append->batch + PRODUCER_ID, BASE_SEQUENCE - PRODUCER_ID);
}

/* Checks that a batch can be appended to its partition as part of this request. */
static int check_batch(Serving *serving, Append *append) {
    PyObject *partition = append->partition;
    if (GET(partition, is_internal) != Py_False)
        return 0;
    if (NUMBER(partition, _checks_under_way)) /* it would overtake a batch that a thread is validating */
        return 0;
    int waits_for_followers = serving->acks == ACKS_ALL && GET(partition, replication) != Py_None;
    if (waits_for_followers && serving->served) /* see `serve_frames` */
        return 0;
    if (has_attribute(append, CODEC_MASK) == ZSTD && serving->version < ZSTD_SINCE)
        return 0;
    if (!check_append(append))
        return 0;
    if (has_attribute(append, TRANSACTIONAL) && !check_transaction(serving, append))
        return 0;
    return check_records(append, &serving->checking);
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
    *append = (Append){.partition = partition, .batch = batch, .size = size, .is_client = 1, .can_verify = 1};
    if (!check_batch(serving, append))
        return 0;
    respond_for(serving, append);
    return 1;
}

static int is_allowed(Serving *serving, PyObject *topic) {
    if (!serving->has_policies)
        return 1;
    PyObject *resources = serving->transactional_id ? PyTuple_Pack(2, topic, serving->transactional_id) : Py_NewRef(topic);
    int is_allowed = resources && is_true(PyObject_CallMethodObjArgs(serving->shortcut, NAME(allows_topic), resources, NULL));
    Py_XDECREF(resources);
    return is_allowed;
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
    /* Topic names are ASCII, so a name with other bytes matches no topic. */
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

static int check_transactional_id(Serving *serving) {
    int64_t size = take_length(serving, 2);
    const char *id = (const char *)take(&serving->request, size);
    if (id && !(serving->transactional_id = PyUnicode_DecodeUTF8(id, size, NULL)))
        PyErr_Clear(); /* Python reports it */
    return size == -1 || serving->transactional_id;
}

/* Checks the body of a request, and writes its response. */
static int check_request(Serving *serving, int64_t correlation_id) {
    if (!check_transactional_id(serving))
        return 0;
    const uint8_t *acks_at = take(&serving->request, 2), *timeout_at = take(&serving->request, 4);
    if (!acks_at || !timeout_at)
        return 0;
    int64_t acks = read_fixed(acks_at, 2), count = take_length(serving, 4);
    if (acks < ACKS_ALL || acks > 1 || count <= 0)
        return 0;
    serving->acks = acks;
    serving->timeout_ms = read_fixed(timeout_at, 4);
    uint8_t *begin = serving->response;
    serving->response = write_fixed(begin + 4, 4, correlation_id);
    if (serving->is_flexible)
        *serving->response++ = 0;
    repeat(serving, timeout_at + 4); /* the number of topics */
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

/* -- serving -- */

/* Has the coordinator add or verify the partitions in which the request begins a transaction. Returns 0 to decline.
 *
 * That is an effect, but Python's path begins with the same one, and repeating it changes nothing. */
static int confirm_transaction(Serving *serving) {
    PyObject *partitions = PyList_New(0);
    for (const Append *append = serving->appends; partitions && append < serving->appends + serving->count; append++) {
        if (!append->begins_transaction)
            continue;
        PyObject *key = PyTuple_Pack(2, GET(append->partition, topic), GET(append->partition, index));
        if (!key || PyList_Append(partitions, key) < 0)
            Py_CLEAR(partitions);
        Py_XDECREF(key);
    }
    if (!partitions || !PyList_Size(partitions))
        return has_returned(partitions);
    serving->has_woken |= serving->version >= ADDS_SINCE; /* a fetch may wait for the coordinator's record */
    long long id = read_fixed(serving->producer, 8), epoch = read_fixed(serving->producer + 8, 2);
    int is_confirmed = is_true(PyObject_CallMethod(serving->shortcut, "confirms", "O(LL)N", serving->transactional_id, id, epoch, partitions));
    for (Append *append = serving->appends; is_confirmed && append < serving->appends + serving->count; append++) {
        int64_t first_offset = append->first_offset; /* the coordinator has run Python code, so check again */
        is_confirmed = check_append(append) && append->first_offset == first_offset;
    }
    return is_confirmed;
}

/* Sets `ends` if the response must wait for followers. */
static void note_ends(Serving *serving) {
    int is_replicated = 0;
    for (Py_ssize_t i = 0; i < serving->count; i++)
        is_replicated |= serving->appends[i].is_replicated;
    if (!is_replicated || serving->acks != ACKS_ALL || !(serving->ends = PyList_New(serving->count)))
        return;
    for (Py_ssize_t i = 0; i < serving->count; i++) {
        const Append *append = &serving->appends[i];
        PyList_SetItem(serving->ends, i, Py_BuildValue("OL", append->partition, (long long)append->last_offset + 1));
    }
}

/* Returns 1 if the request is complete, and 0 if it is declined or an error is set. */
static int serve_request(Serving *serving, int64_t correlation_id) {
    int is_served = check_request(serving, correlation_id) && (!serving->producer || confirm_transaction(serving));
    for (Py_ssize_t i = 0; is_served && i < serving->count; i++)
        is_served = write_batch(&serving->appends[i], GET(serving->shortcut, real_file), i == 0);
    for (Py_ssize_t i = 0; is_served && i < serving->count && !PyErr_Occurred(); i++)
        count_batch(&serving->appends[i]);
    for (Py_ssize_t i = 0; is_served && i < serving->count && !PyErr_Occurred(); i++)
        serving->has_woken |= advance(serving->appends[i].partition);
    for (Py_ssize_t i = 0; is_served && serving->outline.unread && i < serving->count; i++)
        leave_out(&serving->outline, serving->appends[i].batch + RECORDS, serving->appends[i].size - RECORDS);
    if (is_served && !PyErr_Occurred())
        note_ends(serving);
    serving->producer = NULL;
    Py_CLEAR(serving->transactional_id);
    while (serving->count)
        Py_DECREF(serving->appends[--serving->count].partition);
    return is_served && !PyErr_Occurred();
}

/* Serves the frames that have the shortcut's header, up to the first one that it declines. A request that waits for
 * followers is served only as the first and last one, so that no other response has to be ordered with it. */
static void serve_frames(Serving *serving, Reader *frames) {
    PyObject *shortcut = serving->shortcut, *header = GET(shortcut, header), *count = GET(header, count);
    int64_t size_max = NUMBER(shortcut, size_max);
    char *client;
    Py_ssize_t client_size;
    serving->version = NUMBER(header, version);
    serving->is_flexible = serving->version >= FLEXIBLE_SINCE;
    serving->has_policies = GET(GET(shortcut, broker), policies) != Py_None;
    if (PyErr_Occurred() || PyBytes_AsStringAndSize(GET(header, data), &client, &client_size) < 0)
        return;
    while (frames->end - frames->at >= 4 && !serving->ends) {
        int64_t size = read_fixed(frames->at, 4);
        const uint8_t *frame = frames->at + 4;
        uint8_t *response = serving->response;
        if (size < 8 + client_size || size > size_max || size > frames->end - frame)
            break;
        int has_known_header = read_fixed(frame, 2) == PRODUCE_KEY && read_fixed(frame + 2, 2) == serving->version &&
                               are_same(frame + 8, (uint8_t *)client, client_size);
        if (!has_known_header)
            break;
        if (!serving->served) {
            if (serving->has_policies && !is_true(PyObject_CallMethodObjArgs(shortcut, NAME(is_undisturbed), NULL)))
                break;
            serving->checking.now_ms = number_of(PyObject_CallNoArgs(GET(shortcut, now_ms)));
            serving->checking.open_small = GET(shortcut, open_small);
        }
        serving->request = (Reader){frame + 8 + client_size, frame + size};
        if (PyErr_Occurred() || !serve_request(serving, read_fixed(frame + 4, 4))) {
            serving->response = response;
            break;
        }
        frames->at = frame + size;
        serving->served++;
    }
    if (serving->served && !PyErr_Occurred())
        SET_NUMBER(count, requests, NUMBER(count, requests) + serving->served);
}

/* Mirrors the conditions in `Stream.send_one`. */
static int can_send_directly(PyObject *shortcut) {
    return HAS_DESCRIPTORS && NUMBER(shortcut, fd) >= 0 && !number_of(PyObject_CallNoArgs(GET(shortcut, unsent_bytes)));
}

/* Leaves the unsent bytes in `responses`. */
static void send_directly(PyObject *shortcut, Reader *responses) {
    Py_ssize_t sent = write((int)NUMBER(shortcut, fd), responses->at, (size_t)(responses->end - responses->at));
    responses->at += sent > 0 ? sent : 0;
}

/* Passes unsent responses to Python: to `ProduceShortcut.wait` if they must wait for followers, or else to `out`. */
static void hand_over(const Serving *serving, const Reader *responses, PyObject *out) {
    PyObject *rest = PyBytes_FromStringAndSize((const char *)responses->at, responses->end - responses->at);
    PyObject *timeout_ms = rest && serving->ends ? PyLong_FromLongLong(serving->timeout_ms) : NULL;
    if (timeout_ms)
        has_returned(PyObject_CallMethodObjArgs(serving->shortcut, NAME(wait), rest, serving->ends, timeout_ms, NULL));
    else if (rest && !serving->ends)
        PyList_Append(out, rest);
    Py_XDECREF(rest);
    Py_XDECREF(timeout_ms);
}

PyObject *native_serve_produce(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 4)
        return PyErr_Format(PyExc_TypeError, "serve_produce takes 4 arguments (%zd given)", given);
    Py_ssize_t size = PyLong_AsSsize_t(arguments[2]);
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[1], &data, PyBUF_WRITABLE) < 0)
        return NULL;
    size_t appends_size = (size_t)size / RECORDS * sizeof(Append);
    int is_logged = size > 4 && GET(arguments[0], log) != Py_None;
    size_t gaps_size = (size_t)size / RECORDS * 8, outline_size = is_logged ? gaps_size + (size_t)size : 0;
    uint8_t *memory = size >= 0 && size <= data.len ? PyMem_Malloc(appends_size + (size_t)size + outline_size) : NULL;
    if (!memory) {
        PyBuffer_Release(&data);
        return PyErr_Format(PyExc_MemoryError, "no room to serve %zd bytes", size);
    }
    Serving serving = {.shortcut = arguments[0], .appends = (void *)memory, .response = memory + appends_size};
    Reader frames = {data.buf, (uint8_t *)data.buf + size};
    if (is_logged) {
        uint8_t *gaps = serving.response + size, *kept = gaps + gaps_size;
        serving.outline = (Outline){frames.at + 4, kept, kept, gaps, gaps}; /* without the first size prefix */
    }
    serve_frames(&serving, &frames);
    Reader responses = {memory + appends_size, serving.response};
    int is_sent = responses.at < responses.end && frames.at == frames.end && !serving.ends && !PyErr_Occurred() &&
                  can_send_directly(serving.shortcut);
    if (is_logged && serving.served && !PyErr_Occurred())
        log_produced(GET(serving.shortcut, log), &serving.outline, frames.at, serving.served, &responses, is_sent);
    if (is_sent && !PyErr_Occurred())
        send_directly(serving.shortcut, &responses);
    if (responses.at < responses.end && !PyErr_Occurred())
        hand_over(&serving, &responses, arguments[3]);
    int is_done = frames.at == frames.end && (responses.at == responses.end || serving.ends) && !serving.has_woken;
    Py_XDECREF(serving.ends);
    Py_ssize_t position = is_done ? ALL_DONE : frames.at - (uint8_t *)data.buf;
    PyMem_Free(memory);
    PyBuffer_Release(&data);
    return PyErr_Occurred() ? NULL : PyLong_FromSsize_t(position);
}
