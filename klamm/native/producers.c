/* The fast paths of `ProducerState` in log/producers/producer_state.py, which is the reference implementation.
 *
 * This accepts a known producer's next batch and its commit markers. It declines errors, duplicates, a producer's first
 * batch, and abort markers, which also write to the transaction index.
 */
#include "native.h"

/* The fields of a `ProducerStateEntry`. */
enum { ENTRY_ID, ENTRY_EPOCH, ENTRY_COORDINATOR_EPOCH, ENTRY_TIMESTAMP, ENTRY_TXN_FIRST_OFFSET, ENTRY_ROWS };
enum { BATCHES_KEPT = 5, SEQUENCE_MASK = 0x7FFFFFFF, NO_TXN = -1, MARKER_SIZE = 78, COORDINATOR_EPOCH = 73 };

/* The record of a commit marker, up to its coordinator epoch. */
static const uint8_t COMMIT[] = {0x20, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0};

static int64_t number_at(PyObject *tuple, Py_ssize_t index) {
    PyObject *item = tuple ? PyTuple_GetItem(tuple, index) : NULL;
    return item ? as_number(item) : -1;
}

static int64_t last_sequence_of(const Append *append) {
    int64_t sequence = read_fixed(append->batch + BASE_SEQUENCE, 4);
    return sequence < 0 ? -1 : (sequence + append->last_offset - append->first_offset) & SEQUENCE_MASK;
}

static PyObject *verification_of(const Append *append, PyObject *producers) {
    return PyDict_GetItemWithError(GET(producers, verifications), PyTuple_GetItem(append->entry, ENTRY_ID));
}

/* -- checks: each returns 0 to decline, perhaps with an error -- */

/* Checks that a client's batch has the next sequence number of its epoch, and cannot be a duplicate. */
static int check_sequence(const Append *append, int is_new_epoch) {
    PyObject *rows = PyTuple_GetItem(append->entry, ENTRY_ROWS);
    Py_ssize_t count = rows && !is_new_epoch ? PyTuple_Size(rows) : 0;
    for (Py_ssize_t i = 0; has_attribute(append, TRANSACTIONAL) && i < count; i++)
        if (number_at(PyTuple_GetItem(rows, i), 0) == last_sequence_of(append))
            return 0;
    int64_t next = count > 0 ? (number_at(PyTuple_GetItem(rows, count - 1), 0) + 1) & SEQUENCE_MASK : 0;
    return read_fixed(append->batch + BASE_SEQUENCE, 4) == next;
}

/* Mirrors `_check_verified` for the first batch of a transaction. */
static int check_verified(const Append *append, PyObject *producers, int64_t epoch) {
    PyObject *verification = verification_of(append, producers);
    int64_t sequence = append->is_client ? read_fixed(append->batch + BASE_SEQUENCE, 4) : -1;
    return verification && GET(verification, verified_epoch) != Py_None && NUMBER(verification, verified_epoch) == epoch &&
           sequence <= NUMBER(verification, lowest_sequence);
}

static int is_commit_marker(const Append *append) {
    const uint8_t *batch = append->batch;
    return append->size == MARKER_SIZE && read_fixed(batch + ATTRIBUTES, 2) == (TRANSACTIONAL | CONTROL) &&
           are_same(batch + RECORDS, COMMIT, sizeof COMMIT) && !batch[MARKER_SIZE - 1] && append->last_offset == append->first_offset;
}

int find_producer(Append *append) {
    int64_t id = read_fixed(append->batch + PRODUCER_ID, 8);
    PyObject *key = id < 0 ? NULL : PyLong_FromLongLong(id);
    append->entry = key ? PyDict_GetItemWithError(GET(GET(append->log, producers), producers), key) : NULL;
    Py_XDECREF(key);
    return id >= 0;
}

int check_copied_producer(Append *append) {
    return !find_producer(append) || (append->entry && (!has_attribute(append, CONTROL) || is_commit_marker(append)));
}

int check_producer(Append *append) {
    if (!find_producer(append))
        return !has_attribute(append, TRANSACTIONAL | CONTROL);
    PyObject *entry = append->entry, *producers = GET(append->log, producers);
    int64_t epoch = read_fixed(append->batch + PRODUCER_EPOCH, 2), known_epoch = number_at(entry, ENTRY_EPOCH);
    if (!entry || epoch < known_epoch)
        return 0;
    if (has_attribute(append, CONTROL))
        return !append->is_client && is_commit_marker(append) &&
               read_fixed(append->batch + COORDINATOR_EPOCH, 4) >= number_at(entry, ENTRY_COORDINATOR_EPOCH);
    if (append->is_client && !check_sequence(append, epoch != known_epoch))
        return 0;
    int is_open = number_at(entry, ENTRY_TXN_FIRST_OFFSET) != NO_TXN;
    if (!has_attribute(append, TRANSACTIONAL))
        return !is_open;
    if (is_open && epoch != known_epoch)
        return 0;
    append->begins_transaction = !is_open;
    if (append->can_verify) /* unless other batches have begun a verification: this one must not overtake them */
        return !verification_of(append, producers);
    return is_open || check_verified(append, producers, epoch);
}

/* -- effects -- */

/* Sets `dict[key] = value`, or deletes the key if `value` is negative and the key exists. */
static void set_offset(PyObject *dict, int64_t key, int64_t value) {
    PyObject *key_object = PyLong_FromLongLong(key), *value_object = PyLong_FromLongLong(value);
    if (key_object && value_object && value >= 0)
        PyDict_SetItem(dict, key_object, value_object);
    else if (key_object && value_object && PyDict_Contains(dict, key_object) == 1)
        PyDict_DelItem(dict, key_object);
    Py_XDECREF(key_object);
    Py_XDECREF(value_object);
}

/* Returns the producer's latest batches: up to `kept_max` of the earlier ones, and this one unless it is a marker. */
static PyObject *new_rows(const Append *append, Py_ssize_t kept_max) {
    PyObject *former = PyTuple_GetItem(append->entry, ENTRY_ROWS);
    if (has_attribute(append, CONTROL))
        return kept_max ? Py_NewRef(former) : PyTuple_New(0);
    Py_ssize_t count = PyTuple_Size(former), kept = count < kept_max ? count : kept_max;
    PyObject *row = Py_BuildValue("LLLL", (long long)last_sequence_of(append), (long long)append->last_offset,
                                  (long long)(append->last_offset - append->first_offset), (long long)append->max_timestamp);
    PyObject *rows = row ? PyTuple_New(kept + 1) : NULL;
    for (Py_ssize_t i = 0; rows && i <= kept; i++)
        PyTuple_SetItem(rows, i, Py_NewRef(i < kept ? PyTuple_GetItem(former, count - kept + i) : row));
    Py_XDECREF(row);
    return rows;
}

/* Begins or ends the producer's transaction if the batch does, and returns the transaction's first offset. */
static int64_t count_in_transaction(const Append *append, PyObject *producers, int64_t epoch) {
    int64_t first_offset = number_at(append->entry, ENTRY_TXN_FIRST_OFFSET), id = number_at(append->entry, ENTRY_ID);
    if (has_attribute(append, CONTROL)) {
        PyObject *verification = verification_of(append, producers);
        if (verification && !(GET(verification, begins_at_zero) == Py_True && NUMBER(verification, producer_epoch) >= epoch))
            set_offset(GET(producers, verifications), id, -1);
        if (first_offset != NO_TXN) {
            set_offset(GET(producers, _ongoing), first_offset, -1);
            set_offset(GET(producers, _unreplicated), first_offset, append->first_offset);
        }
        return NO_TXN;
    }
    if (first_offset != NO_TXN || !has_attribute(append, TRANSACTIONAL))
        return first_offset;
    set_offset(GET(producers, _ongoing), append->first_offset, id);
    set_offset(GET(producers, verifications), id, -1);
    return append->first_offset;
}

/* Keeps the undo step of a batch that is not committed yet. A partition with one replica commits at once. */
static void count_in_steps(const Append *append, PyObject *producers, PyObject *end_offset) {
    PyObject *steps = GET(producers, _steps);
    if (!append->is_replicated) {
        SET(producers, _known_from, end_offset);
        if (PyObject_Size(steps) > 0)
            has_returned(PyObject_CallMethodObjArgs(steps, NAME(clear), NULL));
        return;
    }
    PyObject *step = Py_BuildValue("LOO", (long long)append->first_offset, PyTuple_GetItem(append->entry, ENTRY_ID), append->entry);
    if (step && has_returned(PyObject_CallMethodObjArgs(steps, NAME(append), step, NULL)) &&
        PyObject_Size(steps) >= NUMBER(producers, _prune_at))
        has_returned(PyObject_CallMethodObjArgs(producers, NAME(prune), NULL));
    Py_XDECREF(step);
}

/* Mirrors `ProducerState.append` and `append_marker`. */
void count_in_producer(const Append *append, PyObject *producers, PyObject *end_offset) {
    PyObject *entry = append->entry, *id = PyTuple_GetItem(entry, ENTRY_ID);
    int64_t epoch = read_fixed(append->batch + PRODUCER_EPOCH, 2), first_offset = count_in_transaction(append, producers, epoch);
    int64_t coordinator_epoch = has_attribute(append, CONTROL) ? read_fixed(append->batch + COORDINATOR_EPOCH, 4)
                                                               : number_at(entry, ENTRY_COORDINATOR_EPOCH);
    if (!PyErr_Occurred())
        count_in_steps(append, producers, end_offset);
    if (PyErr_Occurred())
        return;
    PyObject *rows = new_rows(append, epoch == number_at(entry, ENTRY_EPOCH) ? BATCHES_KEPT - 1 : 0);
    PyObject *next = new_tuple(Py_TYPE(entry), Py_BuildValue("((OLLLLN))", id, (long long)epoch, (long long)coordinator_epoch,
                                                             (long long)append->max_timestamp, (long long)first_offset, rows));
    if (next && PyDict_SetItem(GET(producers, producers), id, next) == 0)
        SET(producers, map_end_offset, end_offset);
    Py_XDECREF(next);
}

/* Mirrors `ProducerState.last_stable_offset` for a log whose high watermark has reached its end. */
void update_last_stable_offset(PyObject *log, PyObject *end_offset) {
    PyObject *producers = GET(log, producers), *lowest = end_offset, *first_offset, *id;
    SET(producers, high_watermark, end_offset);
    if (PyDict_Size(GET(producers, _unreplicated)) > 0)
        PyDict_Clear(GET(producers, _unreplicated));
    for (Py_ssize_t at = 0; PyDict_Next(GET(producers, _ongoing), &at, &first_offset, &id);)
        if (as_number(first_offset) < as_number(lowest))
            lowest = first_offset;
    if (lowest != end_offset && as_number(lowest) < NUMBER(log, log_start_offset))
        lowest = GET(log, log_start_offset);
    SET(log, last_stable_offset, lowest);
}
