/* Finds the records that may contain a word.
 *
 * This is the C twin of `find_candidates_in_python` in kproto/record_search.py, where its arguments and results are
 * described. The functions that take a part of a record return 1 for yes, 0 for no, and -1 after setting an error.
 */
#include "native.h"

/* As in record_search.py. */
#define WORDS_MAX 16
#define SEARCHED_BYTES_MAX 16384

static int is_plain(uint8_t byte) {
    if (byte >= ' ' && byte <= '~')
        return byte != '\\';
    return byte == '\t' || byte == '\n' || byte == '\r';
}

static uint8_t lower_case(uint8_t byte) {
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte - 'A' + 'a') : byte;
}

typedef struct {
    const uint8_t *letters;
    Py_ssize_t size;
} Word;

/* `is_notable` marks the bytes that begin a word or are not plain, so that all others are skipped quickly. */
typedef struct {
    Word words[WORDS_MAX];
    Py_ssize_t word_count;
    uint8_t is_notable[256];
} Search;

/* Returns whether `words` is a tuple of up to WORDS_MAX bytes objects, of which none is empty. */
static int prepare_search(Search *search, PyObject *words) {
    if (!PyTuple_Check(words) || PyTuple_Size(words) > WORDS_MAX)
        return 0;
    for (int byte = 0; byte < 256; byte++)
        search->is_notable[byte] = !is_plain((uint8_t)byte);
    search->word_count = PyTuple_Size(words);
    for (Py_ssize_t i = 0; i < search->word_count; i++) {
        PyObject *word = PyTuple_GetItem(words, i);
        if (!PyBytes_Check(word) || PyBytes_Size(word) == 0)
            return 0;
        search->words[i] = (Word){(const uint8_t *)PyBytes_AsString(word), PyBytes_Size(word)};
        uint8_t first = search->words[i].letters[0];
        search->is_notable[first] = 1;
        if (first >= 'a' && first <= 'z')
            search->is_notable[first - 'a' + 'A'] = 1;
    }
    return 1;
}

static int starts_with(const uint8_t *text, Py_ssize_t size, const Word *word) {
    if (word->size > size)
        return 0;
    for (Py_ssize_t i = 0; i < word->size; i++)
        if (lower_case(text[i]) != word->letters[i])
            return 0;
    return 1;
}

static int text_may_contain(const char *bytes, Py_ssize_t size, const Search *search) {
    if (size > SEARCHED_BYTES_MAX)
        return 1;
    const uint8_t *text = (const uint8_t *)bytes;
    for (Py_ssize_t at = 0; at < size; at++) {
        if (!search->is_notable[text[at]])
            continue;
        if (!is_plain(text[at]))
            return 1;
        for (Py_ssize_t i = 0; i < search->word_count; i++)
            if (starts_with(text + at, size - at, &search->words[i]))
                return 1;
    }
    return 0;
}

static int field_may_contain(PyObject *field, const Search *search) {
    char *bytes;
    Py_ssize_t size;
    if (field == Py_None)
        return 0;
    if (PyBytes_AsStringAndSize(field, &bytes, &size) < 0)
        return -1;
    return text_may_contain(bytes, size, search);
}

static int not_a_record(void) {
    PyErr_SetString(PyExc_TypeError, "expected a Record, with its headers as a tuple of pairs");
    return -1;
}

static int header_may_contain(PyObject *header, const Search *search) {
    if (!is_tuple_of(header, HEADER_FIELDS))
        return not_a_record();
    Py_ssize_t size;
    const char *name = PyUnicode_AsUTF8AndSize(PyTuple_GetItem(header, HEADER_NAME), &size);
    if (!name)
        return -1;
    int found = text_may_contain(name, size, search);
    return found ? found : field_may_contain(PyTuple_GetItem(header, HEADER_VALUE), search);
}

static int is_candidate(PyObject *record, const Search *search) {
    if (!is_tuple_of(record, RECORD_FIELDS) || !PyTuple_Check(PyTuple_GetItem(record, RECORD_HEADERS)))
        return not_a_record();
    PyObject *headers = PyTuple_GetItem(record, RECORD_HEADERS);
    int found = field_may_contain(PyTuple_GetItem(record, RECORD_VALUE), search);
    if (!found)
        found = field_may_contain(PyTuple_GetItem(record, RECORD_KEY), search);
    for (Py_ssize_t i = 0; !found && i < PyTuple_Size(headers); i++)
        found = header_may_contain(PyTuple_GetItem(headers, i), search);
    return found;
}

PyObject *native_find_candidates(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t given) {
    Search search;
    if (given != 2 || !PyList_Check(arguments[0]) || !prepare_search(&search, arguments[1]))
        return PyErr_Format(PyExc_TypeError, "find_candidates takes a list of records and a short tuple of words");
    PyObject *records = arguments[0];
    PyObject *indexes = PyList_New(0);
    for (Py_ssize_t i = 0; indexes && i < PyList_Size(records); i++) {
        int found = is_candidate(PyList_GetItem(records, i), &search);
        if (found < 0 || (found && !append_new(indexes, PyLong_FromSsize_t(i))))
            Py_CLEAR(indexes);
    }
    return indexes;
}
