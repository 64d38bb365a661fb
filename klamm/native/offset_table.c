/* Stores and looks up the keys of a batch in the log cleaner's hash table, which the caller passes as a buffer.
 *
 * These are the C twins of `put_offsets_in_python` and `get_offsets_in_python` in log/cleaner/offset_table.py, which
 * describes the table. They need the CPU's CRC-32C instruction.
 */
#include "native.h"

#define NO_OFFSET (-1)

typedef struct __attribute__((packed)) {
    int64_t hash;
    int64_t next_offset; /* the key's offset + 1, or 0 if the entry is free */
    uint32_t crc;
} Entry;
_Static_assert(sizeof(Entry) == 20, "as ENTRY in offset_table.py");

/* A key's identity, and its entry or the free entry where it belongs. */
typedef struct {
    Entry *entry;
    int64_t hash;
    uint32_t crc;
} Place;

static Py_ssize_t slot_count(const Py_buffer *table) {
    return table->len / (Py_ssize_t)sizeof(Entry);
}

static Py_ssize_t first_slot(const Py_buffer *table, Py_hash_t hash) {
    return slot_count(table) ? (hash & PY_SSIZE_T_MAX) % slot_count(table) : 0;
}

/* Starts loading the keys' entries into the CPU's cache, so that the lookups do not wait for memory one by one.
 * A bytes object remembers its hash, so no key is hashed twice. */
static void prefetch_entries(const Py_buffer *table, PyObject *keys) {
    const Entry *entries = table->buf;
    Py_ssize_t count = PyList_Size(keys);
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *key = PyList_GetItem(keys, i);
        if (PyBytes_CheckExact(key))
            __builtin_prefetch(&entries[first_slot(table, PyObject_Hash(key))]);
    }
}

/* Fills in `place` for `key`. Returns 0 after an error. */
static int find_place(const Py_buffer *table, PyObject *key, Place *place) {
    if (!PyBytes_CheckExact(key)) {
        PyErr_SetString(PyExc_TypeError, "a key must be bytes or None");
        return 0;
    }
    Py_hash_t hash = PyObject_Hash(key);
    place->hash = hash;
    place->crc = crc32c(0, (const uint8_t *)PyBytes_AsString(key), PyBytes_Size(key));

    Entry *entries = table->buf;
    Py_ssize_t slots = slot_count(table), slot = first_slot(table, hash);
    for (Py_ssize_t probes = 0; probes < slots; probes++) {
        Entry *entry = &entries[slot];
        if (entry->next_offset == 0 || (entry->hash == place->hash && entry->crc == place->crc)) {
            place->entry = entry;
            return 1;
        }
        slot = slot + 1 < slots ? slot + 1 : 0;
    }
    PyErr_SetString(PyExc_ValueError, "the table has no free entry");
    return 0;
}

/* Returns the number of new keys, or -1 after an error. */
static Py_ssize_t put_all(const Py_buffer *table, PyObject *keys, PyObject *offsets) {
    Py_ssize_t count = PyList_Size(keys), added = 0;
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *key = PyList_GetItem(keys, i);
        if (key == Py_None)
            continue;
        int64_t offset = as_number(PyList_GetItem(offsets, i));
        Place place;
        if ((offset == -1 && PyErr_Occurred()) || !find_place(table, key, &place))
            return -1;
        if (place.entry->next_offset == 0)
            added++;
        place.entry->hash = place.hash;
        place.entry->next_offset = wrapping_add(offset, 1);
        place.entry->crc = place.crc;
    }
    return added;
}

PyObject *native_put_offsets(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 3 || !PyList_Check(arguments[1]) || !PyList_Check(arguments[2]))
        return PyErr_Format(PyExc_TypeError, "put_offsets takes a table and two lists");
    PyObject *keys = arguments[1], *offsets = arguments[2];
    if (PyList_Size(keys) != PyList_Size(offsets))
        return PyErr_Format(PyExc_ValueError, "each key needs one offset");
    Py_buffer table;
    if (PyObject_GetBuffer(arguments[0], &table, PyBUF_WRITABLE) < 0)
        return NULL;
    prefetch_entries(&table, keys);
    Py_ssize_t added = put_all(&table, keys, offsets);
    PyBuffer_Release(&table);
    return added < 0 ? NULL : PyLong_FromSsize_t(added);
}

static PyObject *get_offset(const Py_buffer *table, PyObject *key) {
    Place place;
    if (key == Py_None)
        return PyLong_FromLong(NO_OFFSET);
    if (!find_place(table, key, &place))
        return NULL;
    return PyLong_FromLongLong(wrapping_add(place.entry->next_offset, -1));
}

PyObject *native_get_offsets(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    if (given != 2 || !PyList_Check(arguments[1]))
        return PyErr_Format(PyExc_TypeError, "get_offsets takes a table and a list");
    PyObject *keys = arguments[1];
    Py_buffer table;
    if (PyObject_GetBuffer(arguments[0], &table, PyBUF_SIMPLE) < 0)
        return NULL;
    prefetch_entries(&table, keys);
    Py_ssize_t count = PyList_Size(keys);
    PyObject *offsets = PyList_New(count);
    for (Py_ssize_t i = 0; offsets && i < count; i++) {
        PyObject *offset = get_offset(&table, PyList_GetItem(keys, i));
        if (!offset || PyList_SetItem(offsets, i, offset) < 0)
            Py_CLEAR(offsets);
    }
    PyBuffer_Release(&table);
    return offsets;
}
