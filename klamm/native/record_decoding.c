/* Decodes records into `Record` tuples.
 *
 * This is the C twin of `decode_records_in_python` in kproto/record_encoding.py, where its arguments and results are
 * described. Each record is checked before any object is built for it, and every read is bounded by the record's end.
 */
#include "native.h"

#define NO_SEQUENCE (-1)
#define SEQUENCE_MASK 0x7FFFFFFF
#define HEADERS_MAX 1000000 /* as in kproto/record_encoding.py */

/* The fields of `RecordBases`. */
enum { BASES_OFFSET, BASES_TIMESTAMP, BASES_SEQUENCE, BASES_LOG_APPEND_TIME, BASES_FIELDS };

typedef struct {
    int64_t offset, timestamp, sequence;
    PyObject *log_append_time; /* borrowed; may be None */
} Bases;

/* A key, value or header name. A negative `length` means null. */
typedef struct {
    const char *bytes;
    int64_t length;
} Field;

typedef struct {
    int64_t timestamp_delta, offset_delta, header_count;
    Field key, value;
    Reader headers;
} Parsed;

/* -- Parsing. Each function returns whether its input is well-formed. -- */

static int parse_field(Reader *reader, Field *field) {
    if (!skip_bytes(reader, &field->length))
        return 0;
    field->bytes = field->length < 0 ? NULL : (const char *)reader->at - field->length;
    return 1;
}

static int parse_header(Reader *reader, Field *name, Field *value) {
    return parse_field(reader, name) && name->length >= 0 && parse_field(reader, value);
}

static int parse_record(Reader *records, Parsed *parsed) {
    Reader record;
    if (!next_record(records, &record))
        return 0;
    record.at++; /* the attributes */
    if (read_number(&record, 64, &parsed->timestamp_delta) != 1 || read_number(&record, 32, &parsed->offset_delta) != 1)
        return 0;
    if (!parse_field(&record, &parsed->key) || !parse_field(&record, &parsed->value))
        return 0;
    if (read_number(&record, 32, &parsed->header_count) != 1 || parsed->header_count < 0)
        return 0;
    if (parsed->header_count > HEADERS_MAX)
        return 0;
    parsed->headers = record;
    for (int64_t i = 0; i < parsed->header_count; i++) {
        Field name, value;
        if (!parse_header(&record, &name, &value))
            return 0;
    }
    return record.at == record.end;
}

/* -- Building objects. Each function returns a new reference, or NULL if memory runs out. -- */

/* Stores `item` in a new tuple and consumes it. `item` is NULL after an error. Returns whether it succeeded. */
static int set_new(PyObject *tuple, Py_ssize_t index, PyObject *item) {
    return item && PyTuple_SetItem(tuple, index, item) == 0;
}

static PyObject *build_bytes(Field field) {
    return field.length < 0 ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize(field.bytes, field.length);
}

static PyObject *build_header(Field name, Field value) {
    PyObject *header = PyTuple_New(HEADER_FIELDS);
    int is_built = header && set_new(header, HEADER_NAME, PyUnicode_DecodeUTF8(name.bytes, name.length, "replace")) &&
                   set_new(header, HEADER_VALUE, build_bytes(value));
    if (!is_built)
        Py_CLEAR(header);
    return header;
}

static PyObject *build_headers(Reader reader, int64_t count) {
    PyObject *headers = PyTuple_New(count);
    for (int64_t i = 0; headers && i < count; i++) {
        Field name = {NULL, 0}, value = {NULL, 0};
        parse_header(&reader, &name, &value); /* `parse_record` has checked it */
        if (!set_new(headers, i, build_header(name, value)))
            Py_CLEAR(headers);
    }
    return headers;
}

static PyObject *build_timestamp(const Bases *bases, int64_t delta) {
    if (bases->log_append_time != Py_None)
        return Py_NewRef(bases->log_append_time);
    return PyLong_FromLongLong(wrapping_add(bases->timestamp, delta));
}

static PyObject *build_record(const Parsed *parsed, const Bases *bases, PyTypeObject *record_class) {
    int64_t offset = wrapping_add(bases->offset, parsed->offset_delta);
    int64_t sequence = NO_SEQUENCE;
    if (bases->sequence >= 0)
        sequence = wrapping_add(bases->sequence, parsed->offset_delta) & SEQUENCE_MASK;
    PyObject *fields = PyTuple_New(RECORD_FIELDS);
    int is_built = fields && set_new(fields, RECORD_OFFSET, PyLong_FromLongLong(offset)) &&
                   set_new(fields, RECORD_TIMESTAMP, build_timestamp(bases, parsed->timestamp_delta)) &&
                   set_new(fields, RECORD_KEY, build_bytes(parsed->key)) &&
                   set_new(fields, RECORD_VALUE, build_bytes(parsed->value)) &&
                   set_new(fields, RECORD_HEADERS, build_headers(parsed->headers, parsed->header_count)) &&
                   set_new(fields, RECORD_SEQUENCE, PyLong_FromLongLong(sequence));
    PyObject *record = is_built ? new_tuple(record_class, PyTuple_Pack(1, fields)) : NULL;
    Py_XDECREF(fields);
    return record;
}

/* Returns a list of records, and moves `reader` past them. */
static PyObject *decode(Reader *reader, int64_t count, int64_t size_bytes, const Bases *bases, PyTypeObject *type) {
    const uint8_t *start = reader->at;
    PyObject *records = PyList_New(0);
    for (int64_t i = 0; records && i < count && reader->at - start < size_bytes; i++) {
        Reader rest = *reader;
        Parsed parsed;
        if (!parse_record(&rest, &parsed))
            break;
        if (!append_new(records, build_record(&parsed, bases, type)))
            Py_CLEAR(records);
        *reader = rest;
    }
    return records;
}

static int is_tuple_class(PyObject *object) {
    return PyType_Check(object) && PyType_IsSubtype((PyTypeObject *)object, &PyTuple_Type);
}

PyObject *native_decode_records(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 6 || !is_tuple_of(arguments[4], BASES_FIELDS) || !is_tuple_class(arguments[5]))
        return PyErr_Format(PyExc_TypeError, "decode_records takes 6 arguments, which end with bases and a class");
    int64_t position = PyLong_AsLongLong(arguments[1]);
    int64_t count = PyLong_AsLongLong(arguments[2]);
    int64_t size_bytes = PyLong_AsLongLong(arguments[3]);
    PyObject *given_bases = arguments[4];
    PyTypeObject *record_class = (PyTypeObject *)arguments[5];
    Bases bases = {
        .offset = PyLong_AsLongLong(PyTuple_GetItem(given_bases, BASES_OFFSET)),
        .timestamp = PyLong_AsLongLong(PyTuple_GetItem(given_bases, BASES_TIMESTAMP)),
        .sequence = PyLong_AsLongLong(PyTuple_GetItem(given_bases, BASES_SEQUENCE)),
        .log_append_time = PyTuple_GetItem(given_bases, BASES_LOG_APPEND_TIME),
    };
    Py_buffer data;
    if (PyErr_Occurred() || PyObject_GetBuffer(arguments[0], &data, PyBUF_SIMPLE) < 0)
        return NULL;

    PyObject *result = NULL;
    if (position < 0 || position > data.len) {
        PyErr_SetString(PyExc_ValueError, "the position is outside the data");
    } else {
        const uint8_t *begin = data.buf;
        Reader reader = {begin + position, begin + data.len};
        PyObject *records = decode(&reader, count, size_bytes, &bases, record_class);
        if (records)
            result = Py_BuildValue("Nn", records, (Py_ssize_t)(reader.at - begin));
    }
    PyBuffer_Release(&data);
    return result;
}
