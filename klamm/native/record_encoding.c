/* Encodes `Record` tuples.
 *
 * This is the C twin of `encode_records_in_python` in kproto/record_encoding.py. It declines invalid records, and types
 * other than int, bytes, str and tuple. A first pass measures the records, and a second one writes them. No Python code
 * runs in between, so both passes see the same records.
 */
#include "native.h"

/* Counts bytes, and also stores them unless `out` is NULL. */
typedef struct {
    uint8_t *out;
    Py_ssize_t size;
} Writer;

static void put_raw(Writer *writer, const void *bytes, Py_ssize_t size) {
    if (writer->out)
        __builtin_memcpy(writer->out + writer->size, bytes, (size_t)size);
    writer->size += size;
}

static void put_number(Writer *writer, int64_t number) {
    uint8_t scratch[VARLONG_BYTES_MAX];
    uint8_t *start = writer->out ? writer->out + writer->size : scratch;
    writer->size += write_varlong(start, number) - start;
}

/* -- Each of the following functions returns 0 to decline, and may then leave an error set. -- */

static int put_bytes(Writer *writer, PyObject *field) {
    char *bytes;
    Py_ssize_t size;
    if (field == Py_None) {
        put_number(writer, -1);
        return 1;
    }
    if (PyBytes_AsStringAndSize(field, &bytes, &size) < 0)
        return 0;
    put_number(writer, size);
    put_raw(writer, bytes, size);
    return 1;
}

static int put_header(Writer *writer, PyObject *header) {
    if (!is_tuple_of(header, HEADER_FIELDS))
        return 0;
    Py_ssize_t size;
    const char *name = PyUnicode_AsUTF8AndSize(PyTuple_GetItem(header, HEADER_NAME), &size);
    if (!name)
        return 0;
    put_number(writer, size);
    put_raw(writer, name, size);
    return put_bytes(writer, PyTuple_GetItem(header, HEADER_VALUE));
}

/* Puts all of a record but its length. */
static int put_fields(Writer *writer, PyObject *row, int64_t timestamp_delta, int64_t offset_delta) {
    put_number(writer, 0); /* the attributes */
    put_number(writer, timestamp_delta);
    put_number(writer, offset_delta);
    if (!put_bytes(writer, PyTuple_GetItem(row, RECORD_KEY)) || !put_bytes(writer, PyTuple_GetItem(row, RECORD_VALUE)))
        return 0;
    PyObject *headers = PyTuple_GetItem(row, RECORD_HEADERS);
    if (!PyTuple_Check(headers))
        return 0;
    Py_ssize_t count = PyTuple_Size(headers);
    put_number(writer, count);
    for (Py_ssize_t i = 0; i < count; i++)
        if (!put_header(writer, PyTuple_GetItem(headers, i)))
            return 0;
    return 1;
}

static int get_int64(PyObject *object, int64_t *number) {
    if (!PyLong_CheckExact(object))
        return 0;
    int has_overflowed;
    *number = PyLong_AsLongLongAndOverflow(object, &has_overflowed);
    return !has_overflowed;
}

static int put_records(Writer *writer, PyObject *rows, int64_t base_offset, int64_t base_timestamp) {
    int64_t previous_offset = base_offset - 1;
    Py_ssize_t count = PyList_Size(rows);
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *row = PyList_GetItem(rows, i);
        int64_t offset, timestamp;
        if (!is_tuple_of(row, RECORD_FIELDS))
            return 0;
        if (!get_int64(PyTuple_GetItem(row, RECORD_OFFSET), &offset) || offset <= previous_offset)
            return 0;
        if (!get_int64(PyTuple_GetItem(row, RECORD_TIMESTAMP), &timestamp) || timestamp < NO_TIMESTAMP)
            return 0;
        previous_offset = offset;
        int64_t timestamp_delta = (int64_t)((uint64_t)timestamp - (uint64_t)base_timestamp);
        Writer measured = {NULL, 0};
        if (!put_fields(&measured, row, timestamp_delta, offset - base_offset))
            return 0;
        put_number(writer, measured.size);
        if (writer->out)
            put_fields(writer, row, timestamp_delta, offset - base_offset);
        else
            writer->size += measured.size;
    }
    return 1;
}

PyObject *native_encode_records(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 3)
        return PyErr_Format(PyExc_TypeError, "encode_records takes 3 arguments (%zd given)", given);
    PyObject *rows = arguments[0];
    int64_t base_offset, base_timestamp;
    Writer measured = {NULL, 0};
    int has_usual_arguments = PyList_CheckExact(rows) && get_int64(arguments[1], &base_offset) && base_offset >= 0 &&
                              get_int64(arguments[2], &base_timestamp);
    if (!has_usual_arguments || !put_records(&measured, rows, base_offset, base_timestamp)) {
        PyErr_Clear();
        return Py_NewRef(Py_None);
    }
    PyObject *encoded = PyBytes_FromStringAndSize(NULL, measured.size);
    if (encoded) {
        Writer writer = {(uint8_t *)PyBytes_AsString(encoded), 0};
        put_records(&writer, rows, base_offset, base_timestamp);
    }
    return encoded;
}
