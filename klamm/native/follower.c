/* The fast path of `PartitionLog.append_as_follower`, which is the reference implementation.
 *
 * All batches of a response are checked, then written with one call, and then counted in the log's state. This declines
 * damaged or incomplete batches, gaps between offsets, a new leader epoch, segment rolls, required syncs, large writes,
 * and whatever `producers.c` declines.
 */
#include "native.h"

#define LARGE_WRITE_BYTES 262144 /* as in partition_log.py */

/* Makes `append` describe the batch that follows it, and returns whether that batch ends at or before `end`. */
static int next_batch(Append *append, const uint8_t *end) {
    append->batch += append->size, append->position += append->size, append->first_offset = append->last_offset + 1;
    if (end - append->batch < RECORDS || append->first_offset > INT64_MAX - INT32_MAX)
        return 0;
    append->size = read_fixed(append->batch + LENGTH, 4) + LOG_OVERHEAD;
    append->last_offset = append->first_offset + read_fixed(append->batch + LAST_OFFSET_DELTA, 4);
    append->max_timestamp = read_fixed(append->batch + MAX_TIMESTAMP, 8);
    return RECORDS <= append->size && append->size <= end - append->batch;
}

static int check_batch(Append *append, int64_t epoch_max) {
    const uint8_t *batch = append->batch;
    int64_t epoch = read_fixed(batch + LEADER_EPOCH, 4);
    return read_fixed(batch + BASE_OFFSET, 8) == append->first_offset && append->last_offset >= append->first_offset &&
           batch[MAGIC] == 2 && epoch <= epoch_max && check_log(append, epoch) && check_segment(append) &&
           check_copied_producer(append) &&
           crc32c(0, batch + ATTRIBUTES, append->size - ATTRIBUTES) == (uint32_t)read_fixed(batch + CRC, 4);
}

/* Checks that the indexes cannot fill up, which would roll the segment between two of the `count` batches. */
static int check_indexes(PyObject *segment, int64_t count) {
    int64_t bytes_max = NUMBER(segment, index_bytes_max);
    return PyObject_Size(GET(GET(segment, _offset_index), _keys)) + count < bytes_max / 8 &&
           PyObject_Size(GET(GET(segment, _time_index), _keys)) + count < bytes_max / 12 - 1;
}

/* `start` describes an empty batch at the start of the data and at the end of the log. */
static int append_batches(Append start, const uint8_t *end, int64_t epoch_max, PyObject *real_file) {
    Append append = start;
    int64_t count = 0;
    for (; append.batch + append.size < end; count++)
        if (!next_batch(&append, end) || !check_batch(&append, epoch_max))
            return 0;
    append = start, append.size = end - start.batch;
    if (!count || !check_indexes(GET(start.log, active_segment), count) || PyErr_Occurred() || !write_to_log(&append, real_file, 1))
        return 0;
    for (append = start; count-- && !PyErr_Occurred();) {
        next_batch(&append, end);
        find_producer(&append); /* again, because an earlier batch may have replaced its entry */
        count_in_log(&append);
    }
    return 1;
}

PyObject *native_append_fetched(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 4)
        return PyErr_Format(PyExc_TypeError, "append_fetched takes 4 arguments (%zd given)", given);
    Append start = {.log = arguments[0], .is_replicated = 1};
    start.last_offset = NUMBER(start.log, next_offset) - 1;
    start.position = NUMBER(GET(start.log, active_segment), size);
    int64_t epoch_max = as_number(arguments[2]);
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[1], &data, PyBUF_SIMPLE) < 0)
        return NULL;
    start.batch = data.buf;
    int is_appended = data.len < LARGE_WRITE_BYTES && append_batches(start, start.batch + data.len, epoch_max, arguments[3]);
    PyBuffer_Release(&data);
    return PyErr_Occurred() ? NULL : PyBool_FromLong(is_appended);
}
