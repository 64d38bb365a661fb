/* The module `klamm.native._native`. `_native.pyi` has the signatures. */
#include "native.h"

#define FORM 22 /* as in __init__.py */
#define FUNCTION(name) {#name, (PyCFunction)(void (*)(void))native_##name, METH_FASTCALL, NULL}

static PyMethodDef methods[] = {
    FUNCTION(walk), FUNCTION(crc32c), FUNCTION(append), FUNCTION(append_fetched), FUNCTION(serve_produce),
    FUNCTION(fetch_small), FUNCTION(log_requests), FUNCTION(log_response), FUNCTION(produce_outline),
    FUNCTION(batch_headers),
    FUNCTION(scan_keys), FUNCTION(copy_records), FUNCTION(put_offsets), FUNCTION(get_offsets),
    FUNCTION(decode_records), FUNCTION(encode_records), FUNCTION(find_candidates), FUNCTION(murmur2),
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef module = {PyModuleDef_HEAD_INIT, "_native", NULL, 0, methods, NULL, NULL, NULL, NULL};

PyMODINIT_FUNC PyInit__native(void) {
    PyObject *made = PyModule_Create(&module);
    if (made && (PyModule_AddIntConstant(made, "FORM", FORM) < 0 ||
                 PyModule_AddIntConstant(made, "HAS_FAST_CRC32C", prepare_crc32c()) < 0))
        Py_CLEAR(made);
    return made;
}
