/* Declarations shared by the C files. They use only Python's stable ABI and a few system calls of the C library, so
 * that one wheel works with all versions of both. */
#ifndef KLAMM_NATIVE_H
#define KLAMM_NATIVE_H

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdint.h>

#define GIL_BYTES 65536 /* the GIL is released for buffers of at least this size */
#define VARLONG_BYTES_MAX 10
#define NO_TIMESTAMP (-1)

#ifdef _WIN32 /* on Windows, file and socket I/O goes through Python */
#define HAS_DESCRIPTORS 0
#define pread(...) -1
#define pwrite(...) -1
#define write(...) -1
#else
#define HAS_DESCRIPTORS 1
#pragma GCC visibility push(hidden)
#endif

/* A cursor over the unread bytes of a buffer. */
typedef struct {
    const uint8_t *at, *end;
} Reader;

/* Reads a zigzag varint of at most `bits` bits. Returns 1 on success, 0 at the buffer's end, -1 if it is too long. */
static inline int read_long_number(Reader *reader, int bits, int64_t *number) {
    uint64_t value = 0;
    for (int shift = 0; shift < bits; shift += 7) {
        if (reader->at == reader->end)
            return 0;
        uint8_t byte = *reader->at++;
        value |= (uint64_t)(byte & 127) << shift;
        if (byte < 128) {
            if (bits == 32)
                value &= 0xFFFFFFFF;
            *number = (int64_t)(value >> 1) ^ -(int64_t)(value & 1);
            return 1;
        }
    }
    return -1;
}

static inline int read_number(Reader *reader, int bits, int64_t *number) {
    if (reader->end - reader->at >= 2) { /* most numbers take one byte or two */
        uint32_t low = reader->at[0], high = reader->at[1];
        if (low < 128) {
            reader->at++;
        } else if (high < 128) {
            reader->at += 2;
            low = (low & 127) | high << 7;
        } else {
            return read_long_number(reader, bits, number);
        }
        *number = (int64_t)(low >> 1) ^ -(int64_t)(low & 1);
        return 1;
    }
    return read_long_number(reader, bits, number);
}

/* Skips a length-prefixed byte string. A negative length means null. */
static inline int skip_bytes(Reader *reader, int64_t *length) {
    if (read_number(reader, 32, length) != 1 || *length > reader->end - reader->at)
        return 0;
    if (*length > 0)
        reader->at += *length;
    return 1;
}

/* Moves `records` past its next record, and sets `record` to that record's fields, of which the first byte exists. */
static inline int next_record(Reader *records, Reader *record) {
    int64_t length;
    if (read_number(records, 32, &length) != 1 || length < 1 || length > records->end - records->at)
        return 0;
    record->at = records->at;
    record->end = records->at + length;
    records->at = record->end;
    return 1;
}

/* Appends `item` to `list` and consumes it. `item` is NULL after an error. Returns whether it succeeded. */
static inline int append_new(PyObject *list, PyObject *item) {
    int is_appended = item && PyList_Append(list, item) == 0;
    Py_XDECREF(item);
    return is_appended;
}

/* Writes a zigzag varint, and returns the position after it. */
static inline uint8_t *write_varlong(uint8_t *out, int64_t number) {
    uint64_t zigzag = number < 0 ? ~((uint64_t)number << 1) : (uint64_t)number << 1;
    for (; zigzag > 127; zigzag >>= 7)
        *out++ = (uint8_t)(zigzag | 128);
    *out++ = (uint8_t)zigzag;
    return out;
}

/* Adds as Java does, where an overflow wraps around. */
static inline int64_t wrapping_add(int64_t one, int64_t other) {
    return (int64_t)((uint64_t)one + (uint64_t)other);
}

/* record_walk.c. The verdicts have the same names as in kproto/record_walk.py. */
enum { SOUND, OUT_OF_ORDER, WITHOUT_KEY, OUT_OF_TIME, BROKEN, OVERLONG, TOO_LONG };

typedef struct {
    int64_t index, count, base_timestamp, earliest, latest, length_max;
    int needs_keys, has_exact_lengths;
} Asked;

typedef struct {
    int verdict;
    int64_t index, timestamp, offset_delta;
} Found;

Found walk_records(Reader *reader, const Asked *asked);
PyObject *native_walk(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* record_compaction.c and offset_table.c */
PyObject *native_scan_keys(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_copy_records(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_put_offsets(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_get_offsets(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* record_decoding.c, record_encoding.c, record_search.c and murmur2.c */
/* The fields of a `Record`, and of a header's pair, in kproto/record_encoding.py. */
enum { RECORD_OFFSET, RECORD_TIMESTAMP, RECORD_KEY, RECORD_VALUE, RECORD_HEADERS, RECORD_SEQUENCE, RECORD_FIELDS };
enum { HEADER_NAME, HEADER_VALUE, HEADER_FIELDS };

static inline int is_tuple_of(PyObject *object, Py_ssize_t size) {
    return PyTuple_Check(object) && PyTuple_Size(object) == size;
}

PyObject *native_decode_records(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_encode_records(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_find_candidates(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_murmur2(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* crc32c.c. `prepare_crc32c` returns whether the CPU has a CRC-32C instruction. */
int prepare_crc32c(void);
uint32_t crc32c(uint32_t value, const uint8_t *at, Py_ssize_t size);
PyObject *native_crc32c(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* slots.c: direct access to the `__slots__` of klamm's classes. Each call site caches its slot's offset. */
typedef struct {
    const char *name;
    PyTypeObject *type;
    Py_ssize_t offset;
} Slot;

int find_slot(Slot *slot, PyTypeObject *type);
PyObject *missing_slot(const Slot *slot);

/* Returns a borrowed reference. On error it returns None, so that a series of reads needs only one PyErr_Occurred. */
static inline PyObject *read_slot(PyObject *object, Slot *slot) {
    if (Py_TYPE(object) != slot->type && !find_slot(slot, Py_TYPE(object)))
        return Py_None;
    PyObject *value = *(PyObject **)((char *)object + slot->offset);
    return value ? value : missing_slot(slot);
}

/* Sets a slot. Does nothing if `value` is NULL, which means that an error is already set. */
static inline void write_slot(PyObject *object, Slot *slot, PyObject *value) {
    if (!value || (Py_TYPE(object) != slot->type && !find_slot(slot, Py_TYPE(object))))
        return;
    PyObject **place = (PyObject **)((char *)object + slot->offset), *former = *place;
    Py_INCREF(value);
    *place = value;
    Py_XDECREF(former);
}

static inline int64_t as_number(PyObject *number) {
    return sizeof(Py_ssize_t) == 8 ? PyLong_AsSsize_t(number) : PyLong_AsLongLong(number); /* the first is quicker */
}

static inline void write_number(PyObject *object, Slot *slot, int64_t number) {
    PyObject *value = PyLong_FromLongLong(number);
    write_slot(object, slot, value);
    Py_XDECREF(value);
}

#define SLOT(name) __extension__({ static Slot slot = {#name, NULL, 0}; &slot; })
#define GET(object, name) read_slot(object, SLOT(name))
#define NUMBER(object, name) as_number(GET(object, name))
#define SET(object, name, value) write_slot(object, SLOT(name), value)
#define SET_NUMBER(object, name, number) write_number(object, SLOT(name), number)
/* A method or attribute name as an interned Python string. */
#define NAME(name) __extension__({ static PyObject *text; text ? text : (text = PyUnicode_InternFromString(#name)); })

/* These three helpers consume the result of a call, which is NULL after an error. */
static inline int has_returned(PyObject *result) {
    Py_XDECREF(result);
    return result != NULL;
}

static inline int is_true(PyObject *result) {
    Py_XDECREF(result);
    return result == Py_True;
}

static inline int64_t number_of(PyObject *result) {
    int64_t number = result ? as_number(result) : -1;
    Py_XDECREF(result);
    return number;
}

static inline int are_same(const uint8_t *one, const uint8_t *other, Py_ssize_t size) {
    while (size && *one++ == *other++)
        size--;
    return !size;
}

/* Builds a `NamedTuple` from `arguments`, which is `(fields,)` or NULL after an error, and is consumed. */
static inline PyObject *new_tuple(PyTypeObject *type, PyObject *arguments) {
    PyObject *made = arguments ? ((newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new))(type, arguments, NULL) : NULL;
    Py_XDECREF(arguments);
    return made;
}

/* append.c */
/* Field offsets in a record batch header. */
enum {
    BASE_OFFSET = 0, LENGTH = 8, LEADER_EPOCH = 12, MAGIC = 16, CRC = 17, ATTRIBUTES = 21, LAST_OFFSET_DELTA = 23,
    BASE_TIMESTAMP = 27, MAX_TIMESTAMP = 35, PRODUCER_ID = 43, PRODUCER_EPOCH = 51, BASE_SEQUENCE = 53, COUNT = 57,
    RECORDS = 61,
};

/* The size of a batch's base offset and length, which the length does not count. */
enum { LOG_OVERHEAD = 12 };

/* The low byte of a batch's attributes. */
enum { ZSTD = 4, CODEC_MASK = 7, TRANSACTIONAL = 0x10, CONTROL = 0x20 };

/* A batch to append to a partition. The caller sets `partition`, `batch`, `size`, `is_client` and `can_verify`, and
 * `check_append` the rest. A follower's batch has no `partition`.
 *
 * `entry` is the producer's `ProducerStateEntry`, or NULL if the batch has no producer. `can_verify` means that the
 * caller asks the transaction coordinator itself if the batch `begins_transaction`. */
typedef struct {
    PyObject *partition, *log, *entry;
    uint8_t *batch;
    int64_t size, first_offset, last_offset, max_timestamp, position;
    int is_client, can_verify, is_replicated, begins_transaction;
} Append;

/* The context for checking clients' records. `opened_bytes` counts the decompressed bytes. */
typedef struct {
    PyObject *open_small;
    int64_t now_ms, opened_bytes;
} Checking;

static inline int has_attribute(const Append *append, int bits) {
    return append->batch[ATTRIBUTES + 1] & bits;
}

int is_online(PyObject *log);
void report_failure(PyObject *log); /* takes the log's directory offline because of the current OSError */
int check_log(const Append *append, int64_t leader_epoch);
int check_segment(const Append *append);
int check_append(Append *append);
int check_records(const Append *append, Checking *checking);
int write_to_log(const Append *append, PyObject *real_file, int is_first);
int write_batch(const Append *append, PyObject *real_file, int is_first);
void count_in_log(const Append *append);
void count_batch(const Append *append);
int advance(PyObject *partition); /* advances the high watermark; returns whether requests may need waking */
PyObject *native_append(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* producers.c */
int find_producer(Append *append); /* sets `entry`; returns whether the batch has a producer id */
int check_producer(Append *append);
int check_copied_producer(Append *append); /* for a follower, which trusts the leader's checks */
void count_in_producer(const Append *append, PyObject *producers, PyObject *end_offset);
void update_last_stable_offset(PyObject *log, PyObject *end_offset);

/* request_log.c */
/* A frame without its records, while it is being built. server/network/frame_outline.py describes the format. */
typedef struct {
    const uint8_t *unread; /* the frame's first byte that is neither kept nor in a gap */
    uint8_t *kept, *kept_end, *gaps, *gaps_end;
} Outline;

void leave_out(Outline *outline, const uint8_t *begin, int64_t size); /* keeps the bytes before `begin` */
/* Logs the `count` Produce requests before `end` as one entry. `is_sent` means that the caller sends `responses`. */
void log_produced(PyObject *log, Outline *outline, const uint8_t *end, int64_t count, const Reader *responses, int is_sent);
PyObject *native_log_requests(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_log_response(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_produce_outline(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_batch_headers(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

/* fetch.c, follower.c and produce.c */
PyObject *native_append_fetched(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_fetch_small(PyObject *module, PyObject *const *arguments, Py_ssize_t given);
PyObject *native_serve_produce(PyObject *module, PyObject *const *arguments, Py_ssize_t given);

#ifndef _WIN32
#pragma GCC visibility pop
#endif

/* Read and write signed big-endian integers of `size` bytes. All supported platforms are little-endian. */
static inline int64_t read_fixed(const uint8_t *at, int size) {
    uint64_t value = 0;
    __builtin_memcpy(&value, at, (size_t)size);
    return (int64_t)__builtin_bswap64(value) >> (64 - 8 * size);
}

static inline uint8_t *write_fixed(uint8_t *at, int size, int64_t number) {
    uint64_t value = __builtin_bswap64((uint64_t)number << (64 - 8 * size));
    __builtin_memcpy(at, &value, (size_t)size);
    return at + size;
}

#if __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "klamm's native part needs a little-endian processor"
#endif

#endif
