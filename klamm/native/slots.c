/* Finds the offset of a `__slots__` member in a class's instances. The accessors are in `native.h`. */
#include "native.h"

#include <structmember.h>

static int is_same_text(const char *one, const char *other) {
    while (*one && *one == *other)
        one++, other++;
    return *one == *other;
}

int find_slot(Slot *slot, PyTypeObject *type) {
    for (PyTypeObject *each = type; each; each = PyType_GetSlot(each, Py_tp_base)) {
        const PyMemberDef *member = PyType_GetSlot(each, Py_tp_members);
        for (; member && member->name; member++) {
            if (member->type == T_OBJECT_EX && is_same_text(member->name, slot->name)) {
                PyObject *former = (PyObject *)slot->type;
                Py_INCREF((PyObject *)type); /* so that no other class can reuse the cached address */
                slot->type = type;
                slot->offset = member->offset;
                Py_XDECREF(former);
                return 1;
            }
        }
    }
    missing_slot(slot);
    return 0;
}

PyObject *missing_slot(const Slot *slot) {
    if (!PyErr_Occurred())
        PyErr_Format(PyExc_AttributeError, "klamm's native part finds no slot %s", slot->name);
    return Py_None;
}
